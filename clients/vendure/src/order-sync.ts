/** Does an order's outbox rows: finishes the order if it is paid, and undoes its attempts. */

import { Injectable } from "@nestjs/common";
import {
  Channel,
  isGraphQlErrorResult,
  Order,
  OrderService,
  orderTotalIsCovered,
  PaymentMethodService,
  PaymentService,
  RequestContext,
  RequestContextService,
  totalCoveredByPayments,
} from "@vendure/core";
import { EntityManager, In } from "typeorm";

import { Attempts } from "./attempts";
import { Database, tryLock } from "./database";
import { report } from "./holdfast";
import { DUE, enqueuePaid, paidRows, postpone } from "./outbox";
import { addNote, describeReturn, giveBack, isOwed, REASON } from "./refunds";
import { HoldfastOutbox } from "./tables";

/** Each refusal by a provider adds a failed refund to the order, so the tries become rare. */
const REFUND_RETRY_SECONDS_MAX = 21_600;

/** One transaction on a paid order, which has the order's lock. */
interface Step {
  ctx: RequestContext;
  db: EntityManager;
  order: Order;
  rows: HoldfastOutbox[];
}

@Injectable()
export class OrderSync {
  constructor(
    private readonly database: Database,
    private readonly attempts: Attempts,
    private readonly contexts: RequestContextService,
    private readonly methods: PaymentMethodService,
    private readonly orders: OrderService,
    private readonly payments: PaymentService,
  ) {}

  /** Completes or refunds a paid order, unless a request or another process has its lock. */
  async finish(orderId: string): Promise<void> {
    const { outside } = this.database;
    const row = await outside.findOneBy(HoldfastOutbox, { ...paidRows(orderId), dueAt: DUE });
    if (row && "channelId" in row.work) {
      const channel = await outside.findOneBy(Channel, { id: row.work.channelId });
      const ctx = await this.contexts.create({ apiType: "admin", channelOrToken: channel?.token });
      const lost = await this.step(ctx, orderId, (step) => this.decide(step));
      if (lost) await this.refund(ctx, lost);
    }
  }

  /** Undoes the order's attempts, unless a request or another process has its lock. */
  async undo(orderId: string): Promise<void> {
    await this.database.aside(async (db) => {
      if (await tryLock(db, "order", orderId)) await this.attempts.undo(db, orderId);
    });
  }

  /** Runs `task`, unless another process has the order, or has finished or postponed it. */
  private step<T>(ctx: RequestContext, orderId: string, task: (step: Step) => Promise<T>) {
    return this.database.inside(ctx, async (db, ctx) => {
      if (!(await tryLock(db, "order", orderId))) return undefined;
      const rows = await db.findBy(HoldfastOutbox, { ...paidRows(orderId), dueAt: DUE });
      if (rows.length === 0) return undefined;
      const order = await this.orders.findOne(ctx, orderId);
      if (!order) return void (await db.delete(HoldfastOutbox, byId(rows)));
      order.payments = await this.orders.getOrderPayments(ctx, orderId);
      return task({ ctx, db, order, rows });
    });
  }

  /** Completes or cancels the order. Returns the order if its money must go back. */
  private async decide(step: Step): Promise<Order | undefined> {
    const { ctx, db, order, rows } = step;
    const isLost = rows.some(({ kind }) => kind === "refund");
    if (isLost && order.state === "Cancelled") return order;
    await db.delete(HoldfastOutbox, byId(rows));
    if (order.orderPlacedAt && order.state !== "ArrangingPayment") return undefined;
    if (order.state !== "Cancelled") {
      const obstacle = isLost ? "its stock is gone" : await this.complete(step);
      if (!obstacle) return undefined;
      // The order is cancelled first, so that a payment whose refund is pending buys nothing.
      const result = await this.orders.transitionToState(ctx, order.id, "Cancelled");
      if (isGraphQlErrorResult(result)) {
        throw new Error(`the order process must allow Cancelled: ${result.transitionError}`);
      }
      await this.note(step, `${REASON}: ${obstacle}.`);
    }
    await enqueuePaid(ctx, db, "refund", order.id);
    return order;
  }

  /** Returns the obstacle, unless the order is complete or has a new outbox row. */
  private async complete({ ctx, db, order, rows }: Step): Promise<string | undefined> {
    if (order.state === "AddingItems") {
      if (totalCoveredByPayments(order) !== order.totalWithTax) return "its total has changed";
      const result = await this.orders.transitionToState(ctx, order.id, "ArrangingPayment");
      if (isGraphQlErrorResult(result)) return result.transitionError;
    }
    const state = orderTotalIsCovered(order, "Settled") ? "PaymentSettled" : "PaymentAuthorized";
    const result = await this.orders.transitionToState(ctx, order.id, state);
    if (!isGraphQlErrorResult(result)) return undefined;
    // If the plugin refused again, it has written the next row.
    if (!(await db.existsBy(HoldfastOutbox, paidRows(order.id)))) return result.transitionError;
    const next = { orderId: String(order.id), kind: "complete" } as const;
    await db.update(HoldfastOutbox, next, { tries: Math.max(...rows.map((row) => row.tries)) });
    await postpone(db, next, "The units of this paid order are not confirmed yet");
    return undefined;
  }

  /** Commits each refund by itself, so that a failing one neither repeats nor stops another. */
  private async refund(ctx: RequestContext, { id: orderId, code, payments }: Order): Promise<void> {
    let failure = "The payment provider has refused a refund";
    for (const { id } of payments.filter(isOwed)) {
      try {
        const hasRun = await this.step(ctx, String(orderId), async ({ ctx, order }) => {
          const payment = order.payments.find((it) => it.id === id);
          if (payment && isOwed(payment)) await giveBack(this.payments, ctx, order, payment);
          return true;
        });
        if (!hasRun) return;
      } catch (error) {
        failure = report(`refund payment ${id} of order ${code}, and will try again`, error);
      }
    }
    await this.step(ctx, String(orderId), (step) => this.conclude(step, failure));
  }

  private async conclude(step: Step, failure: string): Promise<void> {
    const { ctx, db, order, rows } = step;
    const owed = order.payments.filter(isOwed).map(({ id }) => id);
    if (owed.length > 0) {
      await postpone(db, byId(rows), failure, REFUND_RETRY_SECONDS_MAX);
      if (rows.some((row) => row.tries > 0)) return;
      return this.note(
        step,
        `The refund of payment ${owed.join(", ")} failed, and is repeated. If you refund it at ` +
          `your provider, cancel the payment in Vendure afterwards. Cause: ${failure}`,
      );
    }
    await db.delete(HoldfastOutbox, byId(rows));
    const sentences: string[] = [];
    for (const payment of order.payments) {
      // A payment can be manual, or outlive its method.
      const method = await this.methods
        .getMethodAndOperations(ctx, payment.method)
        .catch(() => undefined);
      sentences.push(describeReturn(payment, method?.handler));
    }
    if (sentences.length > 0) await this.note(step, sentences.join(" "));
  }

  private note({ ctx, order }: Step, note: string): Promise<void> {
    return addNote(this.orders, ctx, order, note);
  }
}

function byId(rows: HoldfastOutbox[]) {
  return { id: In(rows.map(({ id }) => id)) };
}
