/**
 * Decides whether an order may enter or leave its checkout, and what becomes of a payment.
 *
 * Before money moves, a failure is a refusal. Afterwards a refusal would lose the payment, so the
 * payment is recorded and an outbox row completes or refunds the order.
 */

import { Injectable } from "@nestjs/common";
import {
  ID,
  isGraphQlErrorResult,
  Order,
  OrderService,
  Payment,
  ProductVariantService,
  RequestContext,
  totalCoveredByPayments,
} from "@vendure/core";
import { EntityManager, Not } from "typeorm";

import { allowances } from "./catalog";
import { Checkout, explain, hasMoved, nameOf, PENDING } from "./checkout";
import { haveLevels } from "./claims";
import { isUnattended, isWebhook } from "./context";
import { Database, tentatively, tryLock } from "./database";
import { report } from "./holdfast";
import { lockLevelsYielding } from "./level-locks";
import { Outage } from "./outage";
import { enqueuePaid, paidRows } from "./outbox";
import { OutOfStock } from "./placement";
import { addNote, paymentName } from "./refunds";
import { HoldfastClaim, HoldfastOutbox } from "./tables";

const REFUNDING = "The reservation has expired and the stock is gone. The payment is refunded.";
export const BUSY = "Another request is changing this order. Please try again shortly.";
const REPEATED = "This payment is already recorded.";

/** The message for the buyer, if the transition must not happen. */
type Refusal = string | undefined;

@Injectable()
export class Transitions {
  /** The result of `enter`, for `entered`. Vendure loads the order anew for each transition. */
  private readonly entries = new WeakMap<Order, "held" | "overtaken">();

  constructor(
    private readonly database: Database,
    private readonly checkout: Checkout,
    private readonly orders: OrderService,
    private readonly outage: Outage,
    private readonly variants: ProductVariantService,
  ) {}

  /**
   * Makes a webhook lock its order before Vendure loads it. Vendure 3.8 saves the loaded order
   * before `enter` runs, so a copy of the webhook would undo the first one's state and payment.
   */
  wrap(): void {
    const transition = this.orders.transitionToState.bind(this.orders);
    this.orders.transitionToState = (ctx, id, state) => {
      if (state !== "ArrangingPayment" || !isWebhook(ctx)) return transition(ctx, id, state);
      return this.database.inside(ctx, (db, ctx) => {
        const move = async () => (await this.awaitTurn(ctx, db, id)) ?? transition(ctx, id, state);
        return tentatively(db, move, (result) => !isGraphQlErrorResult(result));
      });
    };
  }

  /** Holds the units of an order that enters `ArrangingPayment`, until `entered`. */
  enter(ctx: RequestContext, order: Order): Promise<Refusal> {
    return this.refusable(ctx, async (db, ctx) => {
      let refusal: Refusal;
      try {
        await this.checkout.lock(db, order.id);
        if (await hasMoved(db, order, "ArrangingPayment")) {
          this.entries.set(order, "overtaken");
          refusal = BUSY;
        } else if (isWebhook(ctx) && (await this.exceedsStock(ctx, order))) {
          // A hold outlives a count that finds its units missing. The sale must ask anew.
          await this.checkout.release(ctx, order.id);
        } else if (!(await this.defers(ctx, db, order))) {
          await this.checkout.hold(ctx, db, nameOf(order));
          this.entries.set(order, "held");
        }
      } catch (error) {
        refusal = await explain(ctx, db, order, error);
      }
      return isUnattended(ctx) ? undefined : refusal;
    });
  }

  async entered(ctx: RequestContext, order: Order): Promise<void> {
    const entry = this.entries.get(order);
    // After a refusal, each copy of a Stripe webhook would wait for a second connection.
    if (entry === "overtaken") throw new Error(BUSY);
    if (entry === "held") await this.checkout.keep(ctx, order.id, "held");
  }

  /** Locks an order that gives up its checkout. A paid order can only be cancelled. */
  leave(ctx: RequestContext, order: Order, to: string): Promise<Refusal> {
    return this.refusable(ctx, async (db) => {
      if (!(await this.locks(db, order)) || (await hasMoved(db, order, to))) return BUSY;
      const isPaid = await db.existsBy(HoldfastOutbox, paidRows(order.id));
      return isPaid && to !== "Cancelled" ? PENDING : undefined;
    });
  }

  /** Sells the units of a paid order. Vendure ignores a refusal here, and keeps the payment. */
  sell(ctx: RequestContext, order: Order): Promise<Refusal> {
    return this.database.inside(ctx, async (db, ctx) => {
      try {
        await this.checkout.lock(db, order.id);
        if (!(await this.defers(ctx, db, order)) && !(await hasMoved(db, order))) {
          await lockClaimed(db, await this.checkout.sell(ctx, db, nameOf(order)));
          // A refund that has not begun is no longer due.
          return void (await db.delete(HoldfastOutbox, paidRows(order.id)));
        }
      } catch (error) {
        if (error instanceof OutOfStock) {
          await enqueuePaid(ctx, db, "refund", order.id);
          return REFUNDING;
        }
        report(`confirm the units of paid order ${order.code}, and will try again`, error);
        // An unanswered confirm may have sold the units: the new row keeps them for this order.
        if (await tryLock(db, "order", order.id)) await this.checkout.keep(ctx, order.id, "held");
      }
      await enqueuePaid(ctx, db, "complete", order.id);
      return PENDING;
    });
  }

  /** Checks a new payment for an order that was in `ArrangingPayment` when the payment began. */
  record(ctx: RequestContext, order: Order, payment: Payment, state: string): Promise<Refusal> {
    return this.database.inside(ctx, async (db, ctx) => {
      await this.locks(db, order);
      const isLate = await hasMoved(db, order);
      const { id, method, transactionId } = payment;
      // Only the order's state keeps Stripe's plugin from recording a repeated webhook.
      if (isUnattended(ctx) && transactionId) {
        const isPaid = isLate || (await db.existsBy(HoldfastOutbox, paidRows(order.id)));
        const where = { order: { id: order.id }, id: Not(id), method, transactionId };
        const earlier = await db.findBy(Payment, where);
        const isCopy = (it: Payment) => isPaid || (isWebhook(ctx) && it.amount === payment.amount);
        if (earlier.some((it) => it.state === state && isCopy(it))) return REPEATED;
      }
      const open = await openBefore(db, order, payment);
      // A payment plugin warns of a second payment only if the first has completed the order.
      if (open <= 0 && payment.amount > 0) {
        const advice = "Refund it, unless a later note says that this was done.";
        const note = `The order was already paid before ${paymentName(payment)}. ${advice}`;
        await addNote(this.orders, ctx, order, note);
      }
      if (isLate) await enqueuePaid(ctx, db, "complete", order.id);
      else if (isWebhook(ctx) && payment.amount < open) {
        await this.holdOrRefund(ctx, db, order);
      }
      return undefined;
    });
  }

  /** No sale follows a partial payment, so nothing else would notice that its units are gone. */
  private async holdOrRefund(ctx: RequestContext, db: EntityManager, order: Order): Promise<void> {
    if (await this.defers(ctx, db, order)) return;
    try {
      await tentatively(db, async () => {
        await this.checkout.hold(ctx, db, nameOf(order));
        await this.checkout.keep(ctx, order.id, "held");
      });
    } catch (error) {
      if (error instanceof OutOfStock) await enqueuePaid(ctx, db, "refund", order.id);
      else report(`hold the units of partly paid order ${order.code}`, error);
    }
  }

  /** Locks a webhook's order. Returns the order if it is in `ArrangingPayment` by then. */
  private async awaitTurn(ctx: RequestContext, db: EntityManager, id: ID) {
    const order = await db.findOneBy(Order, { id });
    if (!order) return undefined;
    await this.locks(db, order);
    if (await hasMoved(db, order, "ArrangingPayment")) throw new Error(BUSY);
    const hasEntered = await db.existsBy(Order, { id, state: "ArrangingPayment" });
    return hasEntered ? this.orders.findOne(ctx, id) : undefined;
  }

  /** Makes Vendure's own check, which the plugin lifts for a webhook. */
  private async exceedsStock(ctx: RequestContext, order: Order): Promise<boolean> {
    for (const { quantity, productVariant } of order.lines) {
      if (quantity > (await this.variants.getSaleableStockLevel(ctx, productVariant))) return true;
    }
    return false;
  }

  /** A provider wants a quick answer, so during an outage a webhook leaves all to the outbox. */
  private async defers(ctx: RequestContext, db: EntityManager, order: Order): Promise<boolean> {
    if (!isWebhook(ctx) || !this.outage.isSuspected) return false;
    const variantIds = order.lines.map((line) => line.productVariantId);
    return (await allowances(db, variantIds)).size > 0;
  }

  /** Returns false if the wait for the order's lock has failed. */
  async locks(db: EntityManager, order: Order): Promise<boolean> {
    try {
      await this.checkout.lock(db, order.id);
      return true;
    } catch (error) {
      report(`lock order ${order.code}`, error);
      return false;
    }
  }

  /** Frees the locks after a refusal, because the caller may try again in a second transaction. */
  private refusable(
    ctx: RequestContext,
    task: (db: EntityManager, ctx: RequestContext) => Promise<Refusal>,
  ): Promise<Refusal> {
    return this.database.inside(ctx, (db, ctx) =>
      tentatively(
        db,
        () => task(db, ctx),
        (refusal) => !refusal,
      ),
    );
  }
}

/** Returns the part of the order's total that was open before a new payment. */
async function openBefore(db: EntityManager, order: Order, payment: Payment): Promise<number> {
  const where = { order: { id: order.id }, id: Not(payment.id) };
  const payments = await db.find(Payment, { where, relations: { refunds: true } });
  return order.totalWithTax - totalCoveredByPayments(new Order({ payments }));
}

/** Locks the levels of some claims while a failure can still be repeated from the outbox. */
async function lockClaimed(db: EntityManager, claims: HoldfastClaim[]): Promise<void> {
  const variantIds = claims.map((claim) => claim.variantId);
  const levels = await tentatively(db, () => lockLevelsYielding(db, variantIds));
  if (!haveLevels(claims, levels)) {
    throw new Error("a stock location was deleted during the payment");
  }
}
