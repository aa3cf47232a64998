/** The eligibility checker that stops a payment for units which the order no longer has. */

import { LanguageCode, PaymentMethodEligibilityChecker } from "@vendure/core";

import { Checkout } from "./checkout";
import { isWebhook } from "./context";

let checkout: Checkout;

/**
 * Lets a basket pass, because listing the payment methods must not take units off sale. Lets a
 * webhook pass, because Vendure would not record the money that has moved.
 */
export const holdfastChecker = new PaymentMethodEligibilityChecker({
  code: "holdfast-hold",
  description: [{ languageCode: LanguageCode.en, value: "The order's units are held in Holdfast" }],
  args: {},
  init: (injector) => void (checkout = injector.get(Checkout)),
  check: (ctx, order) =>
    order.state !== "ArrangingPayment" || isWebhook(ctx) || checkout.mayPay(ctx, order),
});
