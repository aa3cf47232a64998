/** Does an order's outbox rows: undoes its attempts, and finishes it if it is paid. */

import { Injectable } from "@nestjs/common";
import {
  Channel,
  isGraphQlErrorResult,
  Logger,
  Order,
  OrderService,
  orderTotalIsCovered,
  Payment,
  PaymentService,
  RequestContext,
  RequestContextService,
} from "@vendure/core";
import { EntityManager, In } from "typeorm";

import { Attempts } from "./attempts";
import { Checkout } from "./checkout";
import { Database, tryLock } from "./database";
import { LOG } from "./holdfast";
import { postpone } from "./outbox";
import { HoldfastOutbox } from "./tables";

const REASON = "The reservation ended before the payment was complete";

@Injectable()
export class OrderSync {
  constructor(
    private readonly database: Database,
    private readonly attempts: Attempts,
    private readonly checkout: Checkout,
    private readonly contexts: RequestContextService,
    private readonly orders: OrderService,
    private readonly payments: PaymentService,
  ) {}

  /** Does nothing while a request or another process has the order's lock. */
  async run(orderId: string): Promise<void> {
    const paid = { orderId, kind: In(["complete", "refund"]) };
    const row = await this.database.aside(async (db) => {
      if (!(await tryLock(db, "order", orderId))) return null;
      await this.attempts.undo(db, orderId);
      return db.findOneBy(HoldfastOutbox, paid);
    });
    if (!row || !("channelId" in row.work)) return;
    const channel = await this.database.outside.findOneBy(Channel, { id: row.work.channelId });
    const ctx = await this.contexts.create({ apiType: "admin", channelOrToken: channel?.token });
    await this.database.inside(ctx, async (db, ctx) => {
      if (!(await tryLock(db, "order", orderId))) return;
      const rows = await db.findBy(HoldfastOutbox, paid);
      if (rows.length === 0) return;
      await db.delete(HoldfastOutbox, paid);
      const order = await this.orders.findOne(ctx, orderId);
      if (!order || (order.orderPlacedAt && order.state !== "ArrangingPayment")) return;
      order.payments = await this.orders.getOrderPayments(ctx, orderId);
      const isLost = order.state === "Cancelled" || rows.some(({ kind }) => kind === "refund");
      if (isLost) await this.refund(ctx, order);
      else await this.complete(ctx, db, order, row.tries);
    });
  }

  private async complete(ctx: RequestContext, db: EntityManager, order: Order, tries: number) {
    const state = orderTotalIsCovered(order, "Settled") ? "PaymentSettled" : "PaymentAuthorized";
    const result = await this.orders.transitionToState(ctx, order.id, state);
    if (!isGraphQlErrorResult(result)) return;
    // If the plugin refused again, it has written the next row.
    const orderId = String(order.id);
    const next = await db.findOneBy(HoldfastOutbox, { orderId, kind: In(["complete", "refund"]) });
    if (!next) {
      await this.checkout.release(ctx, order.id);
      await this.note(ctx, order, `It could not be completed: ${result.transitionError}.`);
    } else if (next.kind === "complete") {
      await db.update(HoldfastOutbox, next.id, { tries });
      await postpone(db, { id: next.id }, "The units of this paid order are not confirmed yet");
    }
  }

  /** Cancels the order first, so that a payment whose refund is pending cannot buy anything. */
  private async refund(ctx: RequestContext, order: Order): Promise<void> {
    if (order.state !== "Cancelled") {
      const result = await this.orders.transitionToState(ctx, order.id, "Cancelled");
      if (isGraphQlErrorResult(result)) {
        throw new Error(`the order process must allow Cancelled: ${result.transitionError}`);
      }
    }
    const open: string[] = [];
    for (const payment of order.payments) {
      if (!(await this.giveBack(ctx, order, payment))) open.push(String(payment.id));
    }
    const money = open.length
      ? `Check at your provider that payment ${open.join(", ")} is refunded.`
      : "The money was given back.";
    await this.note(ctx, order, `${REASON}. ${money}`);
  }

  /** Returns whether the buyer is known to have the money. */
  private async giveBack(ctx: RequestContext, order: Order, payment: Payment): Promise<boolean> {
    if (payment.state === "Authorized") {
      const result = await this.payments.cancelPayment(ctx, payment.id);
      return !isGraphQlErrorResult(result) && result.state === "Cancelled";
    }
    if (payment.state !== "Settled" || payment.amount === 0) return true;
    const { id: paymentId, amount } = payment;
    const input = { paymentId, amount, reason: REASON, shipping: 0, adjustment: 0 };
    const result = await this.payments.createRefund(ctx, input, order, payment);
    return !isGraphQlErrorResult(result) && result.state === "Settled";
  }

  private async note(ctx: RequestContext, { id, code }: Order, text: string): Promise<void> {
    const note = `Order ${code} was paid, but has no stock. ${text}`;
    Logger.warn(note, LOG);
    await this.orders.addNoteToOrder(ctx, { id, note, isPublic: false });
  }
}
