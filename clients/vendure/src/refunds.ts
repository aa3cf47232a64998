/** Gives the money of one payment back, and reads from Vendure's rows how far that has come. */

import { Order, Payment, PaymentService, RequestContext } from "@vendure/core";

import { sum } from "./claims";

export const REASON = "The order could not be completed after its payment";

/** Returns the amount for which the provider has not accepted a refund yet. */
function unrefunded({ amount, refunds }: Payment): number {
  return amount - sum(refunds, (refund) => (refund.state === "Failed" ? 0 : refund.total));
}

export function isOwed(payment: Payment): boolean {
  return payment.state === "Authorized" || (payment.state === "Settled" && unrefunded(payment) > 0);
}

/** Returns whether only the provider can say if the buyer has the money. */
export function isUnconfirmed({ state, refunds }: Payment): boolean {
  return state === "Error" || refunds.some((refund) => refund.state === "Pending");
}

export async function giveBack(
  payments: PaymentService,
  ctx: RequestContext,
  order: Order,
  payment: Payment,
): Promise<void> {
  if (payment.state === "Authorized") return void (await payments.cancelPayment(ctx, payment.id));
  const amount = unrefunded(payment);
  const input = { paymentId: payment.id, amount, reason: REASON, shipping: 0, adjustment: 0 };
  await payments.createRefund(ctx, input, order, payment);
}
