/** The eligibility checker that stops a payment for units which the order no longer has. */

import { LanguageCode, PaymentMethodEligibilityChecker } from "@vendure/core";

import { Checkout } from "./checkout";

let checkout: Checkout;

/** For payment methods that move the money in `createPayment`. */
export const holdfastChecker = new PaymentMethodEligibilityChecker({
  code: "holdfast-hold",
  description: [{ languageCode: LanguageCode.en, value: "The order's units are held in Holdfast" }],
  args: {},
  init: (injector) => void (checkout = injector.get(Checkout)),
  check: (ctx, order) => checkout.mayPay(ctx, order),
});
