/** Gives the money of one payment back, and reads from Vendure's rows how far that has come. */

import {
  Logger,
  Order,
  OrderService,
  Payment,
  PaymentMethodHandler,
  PaymentService,
  RequestContext,
} from "@vendure/core";

import { sum } from "./claims";
import { LOG } from "./holdfast";

export const REASON = "The order could not be completed after its payment";

/** Returns the amount for which the provider has not accepted a refund yet. */
function unrefunded({ amount, refunds }: Payment): number {
  return amount - sum(refunds, (refund) => (refund.state === "Failed" ? 0 : refund.total));
}

export function isOwed(payment: Payment): boolean {
  return payment.state === "Authorized" || (payment.state === "Settled" && unrefunded(payment) > 0);
}

export function paymentName({ id, transactionId }: Payment): string {
  return transactionId ? `payment ${id} (${transactionId})` : `payment ${id}`;
}

/** Tells the operator about an order's money, on the order and in the log. */
export async function addNote(
  orders: OrderService,
  ctx: RequestContext,
  order: Order,
  note: string,
): Promise<void> {
  Logger.warn(`Order ${order.code}: ${note}`, LOG);
  await orders.addNoteToOrder(ctx, { id: order.id, note, isPublic: false });
}

/**
 * Says what has become of a payment that is no longer owed. Vendure marks a payment as cancelled
 * even if its handler has no function for that, so the state alone proves nothing.
 */
export function describeReturn(
  payment: Payment,
  handler: PaymentMethodHandler | undefined,
): string {
  const { state, refunds, amount } = payment;
  const name = paymentName(payment);
  if (state === "Declined" || amount === 0) return `No money was taken by ${name}.`;
  const check = `Check at your provider that ${name} is refunded.`;
  if (!handler) return check;
  // Vendure has no public way to ask for these functions. Without them, no success is claimed.
  if (state === "Cancelled") {
    return Reflect.get(handler, "cancelPaymentFn")
      ? `The provider has accepted the cancellation of ${name}.`
      : `Cancel or refund ${name} at your provider: its payment handler cannot cancel it.`;
  }
  if (state !== "Settled") return check;
  const isPending = refunds.some((it) => it.state !== "Settled" && it.state !== "Failed");
  if (Reflect.get(handler, "createRefundFn")) {
    return isPending ? check : `The provider has accepted the refund of ${name}.`;
  }
  return isPending ? `Refund ${name} at your provider: its payment handler cannot.` : check;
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
