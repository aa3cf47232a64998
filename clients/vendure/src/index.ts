/** The package's public names. */

export { Checkout as HoldfastCheckout } from "./checkout";
export { holdfastChecker } from "./checker";
export type { HoldfastOptions } from "./options";
export { HoldfastPlugin } from "./plugin";
