// The package's entry for ES modules. It shares the classes of the CommonJS entry, so `instanceof`
// and the types agree in a program that loads both.
export type * from "./holdfast.js";
export { Client, HoldfastError, VERSION, isEvent } from "./holdfast.js";
