/**
 * Takes an order's units: a hold before the payment, a sale after it.
 *
 * Units are taken before Vendure's transaction commits, and given back after it. A failure can
 * therefore keep units off sale for a moment, but never sells one twice.
 */

import { Injectable } from "@nestjs/common";
import { ID, Order, OrderLine, RequestContext } from "@vendure/core";
import { randomUUID } from "node:crypto";
import { EntityManager } from "typeorm";

import { Attempts, ENDED } from "./attempts";
import { allowances } from "./catalog";
import { kept, sum } from "./claims";
import { Database, lock, lockLevels } from "./database";
import { Holdfast, isRefused, must, report } from "./holdfast";
import { HOLD_MS_MAX } from "./options";
import { Outage } from "./outage";
import { OrderName, OutOfStock, Placement, Wish } from "./placement";
import { HoldfastClaim, HoldfastOutbox } from "./tables";

export const UNAVAILABLE = "Stock cannot be reserved at the moment. Please try again shortly.";
const PENDING = "The payment is recorded, and the order will be completed or refunded shortly.";
const REFUNDING = "The reservation has expired and the stock is gone. The payment is refunded.";
const NOT_PAYABLE = "The order no longer awaits a payment.";

@Injectable()
export class Checkout {
  constructor(
    private readonly database: Database,
    private readonly holdfast: Holdfast,
    private readonly attempts: Attempts,
    private readonly placement: Placement,
    private readonly outage: Outage,
  ) {}

  /**
   * Makes sure that an order in `ArrangingPayment` has its units for another `paymentMs`. Call it
   * before money moves. Returns true, or the reason to show to the buyer.
   */
  async mayPay(ctx: RequestContext, order: Order): Promise<true | string> {
    if (order.state !== "ArrangingPayment") return true;
    const refusal = await this.database.inside(ctx, async (db, ctx) => {
      await lock(db, "order", order.id);
      // A second click on "pay" has waited for the first.
      if (!(await db.existsBy(Order, { id: order.id, state: order.state }))) return NOT_PAYABLE;
      try {
        const name = nameOf(order);
        if (!(await this.extend(await this.secure(ctx, db, name)))) {
          await this.attempts.abandon(db, name.id);
          const fresh = await this.secure(ctx, db, name);
          if (!(await this.extend(fresh))) return UNAVAILABLE;
        }
        return void (await this.keep(ctx, order.id, "held"));
      } catch (error) {
        return explain(ctx, order, error);
      }
    });
    return refusal ?? true;
  }

  /** @internal Holds the units until `keep`. Returns the reason of a refusal. */
  hold(ctx: RequestContext, order: Order): Promise<string | undefined> {
    return this.database.inside(ctx, async (db, ctx) => {
      try {
        return void (await this.secure(ctx, db, nameOf(order)));
      } catch (error) {
        return explain(ctx, order, error);
      }
    });
  }

  /**
   * @internal Sells the units of a paid order until `keep`. Vendure ignores a refusal at this
   * point and keeps the money, so every refusal leaves an outbox row that finishes the order.
   */
  sellPaid(ctx: RequestContext, order: Order): Promise<string | undefined> {
    return this.database.inside(ctx, async (db, ctx) => {
      const name = nameOf(order);
      try {
        return void (await this.sell(ctx, db, name));
      } catch (error) {
        const kind = error instanceof OutOfStock ? "refund" : "complete";
        const work = { kind, channelId: String(ctx.channelId) } as const;
        await db.insert(HoldfastOutbox, { kind, work, orderId: name.id });
        if (kind === "refund") return REFUNDING;
        report(`confirm the units of paid order ${order.code}, and will try again`, error);
        // An unanswered confirm may have sold the units: the new row keeps them for this order.
        await this.keep(ctx, order.id, "held");
        return PENDING;
      }
    });
  }

  /** @internal Sells all units of an order until `keep`. An expired hold is placed again. */
  async sell(ctx: RequestContext, db: EntityManager, order: OrderName): Promise<void> {
    if (await this.confirm(order, await this.secure(ctx, db, order))) return;
    await this.attempts.abandon(db, order.id);
    if (!(await this.confirm(order, await this.secure(ctx, db, order)))) throw endedAtOnce();
  }

  /** @internal Sells further units to a placed order. */
  async add(ctx: RequestContext, db: EntityManager, order: OrderName, wish: Wish): Promise<void> {
    await lock(db, "order", order.id);
    await this.undo(db, order);
    const claims = await this.placement.place(ctx, db, order, [wish]);
    if (!(await this.confirm(order, claims))) throw endedAtOnce();
    await this.keep(ctx, order.id, "sold");
  }

  /** @internal Gives the taken units to the order, provided that the transaction commits. */
  keep(ctx: RequestContext, id: ID, state: "held" | "sold"): Promise<void> {
    return this.database.inside(ctx, async (db) => {
      const held = { orderId: String(id), state: "held" } as const;
      const claims = await db.findBy(HoldfastClaim, held);
      if (claims.length === 0) return;
      const keys = claims.map(({ cart }) => cart?.key);
      await this.attempts.forget(db, held.orderId, keys);
      if (state === "held") return;
      await db.update(HoldfastClaim, held, { state });
      // Vendure locks them line by line, so two paid orders could deadlock.
      const variantIds = claims.map((claim) => claim.variantId);
      await lockLevels(db, variantIds);
    });
  }

  /** @internal Frees an order's held units after the commit. */
  release(ctx: RequestContext, id: ID): Promise<void> {
    return this.database.inside(ctx, async (db) => {
      await lock(db, "order", id);
      await this.attempts.abandon(db, String(id));
    });
  }

  /** Returns held claims for the order's unsold units. Their holds may have expired. */
  private async secure(ctx: RequestContext, db: EntityManager, order: OrderName) {
    await lock(db, "order", order.id);
    await this.undo(db, order);
    const where = { order: { id: order.id } };
    const lines = await db.find(OrderLine, { where, order: { id: "ASC" } });
    const variantIds = lines.map((line) => line.productVariantId);
    const tracked = await allowances(db, variantIds);
    const claims = await db.findBy(HoldfastClaim, { orderId: order.id });
    const held = claims.filter((claim) => claim.state === "held");
    const sold = claims.filter((claim) => claim.state !== "held");
    const units = (some: HoldfastClaim[], line: OrderLine) =>
      sum(some, (claim) => (claim.lineId === String(line.id) ? kept(claim) : 0));
    const wishes = lines
      .filter((line) => tracked.has(String(line.productVariantId)))
      .map((line) => ({ line, quantity: line.quantity - units(sold, line) }))
      .filter((wish) => wish.quantity > 0);
    const isCovered = wishes.every(({ line, quantity }) => units(held, line) === quantity);
    if (isCovered && sum(held, kept) === sum(wishes, (wish) => wish.quantity)) return held;
    await this.attempts.abandon(db, order.id);
    await this.undo(db, order);
    if (wishes.length === 0) return [];
    return this.outage.guard(() => this.placement.place(ctx, db, order, wishes));
  }

  /** Frees the units of the order's earlier attempts, which it may need itself. */
  private async undo(db: EntityManager, { id }: OrderName): Promise<void> {
    if (!(await db.existsBy(HoldfastOutbox, { orderId: id, kind: "attempt" }))) return;
    await this.outage.guard(() => this.attempts.undo(db, id));
  }

  /** Returns false if a cart has ended, or cannot be made to last for a payment. */
  private async extend(claims: HoldfastClaim[]): Promise<boolean> {
    const { client, settings } = this.holdfast;
    for (const id of new Set(claims.flatMap(({ cart }) => cart?.id ?? []))) {
      const hold = await this.outage.guard(() => client.getHold(id));
      if (hold?.state === "sold") continue;
      if (hold?.state !== "held") return false;
      if (hold.expires_in_ms >= settings.paymentMs) continue;
      // With time to spare, so that a storefront's repeated checks do not each use an extension.
      const ttl_ms = Math.min(Math.max(settings.holdMs, 2 * settings.paymentMs), HOLD_MS_MAX);
      const result = await client.extend(id, { key: randomUUID(), ttl_ms });
      if (isRefused(result, ...ENDED, "extend-budget-spent")) return false;
      if (must(result).hold.expires_in_ms < settings.paymentMs / 2) return false;
    }
    return true;
  }

  /** Returns false if a cart has ended. */
  private async confirm(order: OrderName, claims: HoldfastClaim[]): Promise<boolean> {
    for (const cart of new Map(claims.map((it) => [it.cart?.key, it.cart])).values()) {
      if (!cart?.id) continue;
      const own = claims.filter((claim) => claim.cart?.key === cart.key);
      const variantIds = own.map((claim) => claim.variantId);
      await this.attempts.record(order.id, cart, variantIds);
      const result = await this.holdfast.client.confirm(cart.id, { key: `confirm-${cart.key}` });
      if (isRefused(result, "hold-confirmed")) continue;
      if (isRefused(result, ...ENDED) || must(result).hold.state !== "sold") return false;
    }
    return true;
  }
}

export function nameOf({ id, code }: Order): OrderName {
  return { id: String(id), code };
}

function endedAtOnce(): Error {
  return new Error("a new hold ended before its confirm");
}

/** Returns the words for the buyer, and logs what only the operator can mend. */
function explain(ctx: RequestContext, order: Order, error: unknown): string {
  if (!(error instanceof OutOfStock)) {
    report(`hold the units of order ${order.code}`, error);
    return UNAVAILABLE;
  }
  const line = order.lines?.find((it) => String(it.productVariantId) === error.variantId);
  const productVariantNames = line?.productVariant?.name ?? error.variantId;
  const key = "message.cannot-transition-to-payment-due-to-insufficient-stock";
  return ctx.translate(key, { productVariantNames });
}
