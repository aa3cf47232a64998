/**
 * Takes an order's units: a hold before the payment, a sale after it.
 *
 * Units are taken before Vendure's transaction commits, and given back after it. A failure can
 * therefore keep units off sale for a moment, but never sells one twice.
 */

import { Injectable } from "@nestjs/common";
import {
  ID,
  Order,
  OrderLine,
  Payment,
  ProductVariantTranslation,
  RequestContext,
  StockLevel,
} from "@vendure/core";
import { randomUUID } from "node:crypto";
import { EntityManager, In } from "typeorm";

import { Attempts, ClaimFilter, ENDED } from "./attempts";
import { allowances } from "./catalog";
import { haveLevels, kept, sum } from "./claims";
import { Database, lock, tentatively, tryLock } from "./database";
import { Holdfast, isRefused, must, report } from "./holdfast";
import { lockLevels } from "./level-locks";
import { HOLD_MS_MAX } from "./options";
import { Outage } from "./outage";
import { enqueuePaid, paidRows } from "./outbox";
import { OrderName, OutOfStock, Placement, Wish } from "./placement";
import { isOwed } from "./refunds";
import { HoldfastClaim, HoldfastOutbox } from "./tables";

export const UNAVAILABLE = "Stock cannot be reserved at the moment. Please try again shortly.";
export const PENDING =
  "The payment is recorded, and the order will be completed or refunded shortly.";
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
   * Makes sure that an order has its units for another `paymentMs`, also in `AddingItems`. Call it
   * before money moves. Returns true, or the reason to show to the buyer.
   */
  async mayPay(ctx: RequestContext, order: Order): Promise<true | string> {
    if (order.state === "Cancelled") return NOT_PAYABLE;
    if (order.orderPlacedAt && order.state !== "ArrangingPayment") return true;
    return this.database.inside(ctx, (db, ctx) => {
      const check = async () => {
        await this.lock(db, order.id);
        // A second click on "pay" has waited for the first.
        if (await hasMoved(db, order, "ArrangingPayment")) return NOT_PAYABLE;
        if (await db.existsBy(HoldfastOutbox, paidRows(order.id))) return PENDING;
        await shareHolds(db, String(order.id));
        await this.renew(ctx, db, nameOf(order));
        await this.keep(ctx, order.id, "held");
        return true;
      };
      const answer = tentatively<true | string>(db, check, (it) => it === true);
      return answer.catch(async (error) => {
        // The buyer cannot pay the rest. The caller's transaction may roll back on this refusal.
        if (error instanceof OutOfStock && (await isPartlyPaid(db, order))) {
          await enqueuePaid(ctx, this.database.outside, "refund", order.id);
        }
        return explain(ctx, db, order, error, soldOut);
      });
    });
  }

  /** @internal Takes an order's lock. Its owner may be waiting for Holdfast. */
  lock(db: EntityManager, id: ID): Promise<void> {
    return lock(db, "order", id, () => this.outage.mustYield);
  }

  /** @internal Holds the units until `keep`. A hold from `mayPay` may have expired meanwhile. */
  async hold(ctx: RequestContext, db: EntityManager, order: OrderName): Promise<void> {
    const hasHold = await db.existsBy(HoldfastClaim, { orderId: order.id, state: "held" });
    await (hasHold ? this.renew(ctx, db, order) : this.secure(ctx, db, order));
  }

  /** @internal Sells all units of an order until `keep`, and returns their claims. */
  sell(ctx: RequestContext, db: EntityManager, order: OrderName): Promise<HoldfastClaim[]> {
    return this.useHold(ctx, db, order, (claims) => this.confirm(order, claims));
  }

  /** @internal Sells further units to a placed order. */
  async add(ctx: RequestContext, db: EntityManager, order: OrderName, wish: Wish): Promise<void> {
    await this.lock(db, order.id);
    await this.attempts.undo(db, order.id);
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
      await this.lock(db, id);
      await this.attempts.abandon(db, String(id));
    });
  }

  /** @internal Frees a basket's holds, unless a checkout is at work on it. */
  releaseBasket(ctx: RequestContext, id: ID, isChosen?: ClaimFilter): Promise<void> {
    const orderId = String(id);
    return this.database.inside(ctx, async (db) => {
      if (!(await db.existsBy(HoldfastClaim, { orderId, state: "held" }))) return;
      if (await tryLock(db, "order", id)) await this.attempts.abandon(db, orderId, isChosen);
    });
  }

  /** @internal Frees the hold of a changed basket, unless an open payment may need some of it. */
  releaseUnwanted(ctx: RequestContext, id: ID): Promise<void> {
    return this.database.inside(ctx, async (db, ctx) => {
      const held = await db.findBy(HoldfastClaim, { orderId: String(id), state: "held" });
      if (held.length === 0) return;
      const wanted = { order: { id }, productVariantId: In(held.map((it) => it.variantId)) };
      if (!(await db.existsBy(OrderLine, wanted))) await this.releaseBasket(ctx, id);
    });
  }

  private renew(ctx: RequestContext, db: EntityManager, order: OrderName) {
    return this.useHold(ctx, db, order, (claims) => this.extend(claims));
  }

  /** Applies `use` to the order's held claims. If that finds them ended, places them once more. */
  private async useHold(
    ctx: RequestContext,
    db: EntityManager,
    order: OrderName,
    use: (claims: HoldfastClaim[]) => Promise<boolean>,
  ): Promise<HoldfastClaim[]> {
    const claims = await this.secure(ctx, db, order);
    if (await use(claims)) return claims;
    await this.attempts.abandon(db, order.id);
    const fresh = await this.secure(ctx, db, order);
    if (await use(fresh)) return fresh;
    throw endedAtOnce();
  }

  /** Returns held claims for the order's unsold units. Their holds may have expired. */
  private async secure(ctx: RequestContext, db: EntityManager, order: OrderName) {
    await this.lock(db, order.id);
    await this.attempts.undo(db, order.id);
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
    const missing = wishes
      .map(({ line, quantity }) => ({ line, quantity: quantity - units(held, line) }))
      .filter((wish) => wish.quantity > 0);
    const total = (some: Wish[]) => sum(some, (wish) => wish.quantity);
    // A basket that has only grown keeps its hold, because the further units may be refused.
    if (held.length > 0 && sum(held, kept) + total(missing) === total(wishes)) {
      const levels = await db.findBy(StockLevel, { productVariantId: In(variantIds) });
      if (haveLevels(held, levels)) {
        if (missing.length === 0) return held;
        return [...held, ...(await this.placement.place(ctx, db, order, missing))];
      }
    }
    await this.attempts.abandon(db, order.id);
    await this.attempts.undo(db, order.id);
    if (wishes.length === 0) return [];
    return this.placement.place(ctx, db, order, wishes);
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
      const result = await this.outage.guard(() =>
        client.extend(id, { key: randomUUID(), ttl_ms }),
      );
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
      const [id, key] = [cart.id, `confirm-${cart.key}`];
      const result = await this.outage.guard((client) => client.confirm(id, { key }));
      if (isRefused(result, "hold-confirmed")) continue;
      if (isRefused(result, ...ENDED) || must(result).hold.state !== "sold") return false;
    }
    return true;
  }
}

export function nameOf({ id, code }: Order): OrderName {
  return { id: String(id), code };
}

/** Returns whether another request has given the order a new state that is not `harmless`. */
export async function hasMoved(db: EntityManager, { id, state }: Order, ...harmless: string[]) {
  return !(await db.existsBy(Order, { id, state: In([state, ...harmless]) }));
}

async function shareHolds(db: EntityManager, orderId: string): Promise<void> {
  const cart = () => `cart || '{"isShared": true}'`;
  await db.update(HoldfastClaim, { orderId, state: "held" }, { cart });
}

async function isPartlyPaid(db: EntityManager, { id }: Order): Promise<boolean> {
  const where = { order: { id, state: "ArrangingPayment" as const } };
  return (await db.find(Payment, { where, relations: { refunds: true } })).some(isOwed);
}

function endedAtOnce(): Error {
  return new Error("a new hold ended before its use");
}

/** The message of `mayPay`. A shop can translate or replace it. */
function soldOut(ctx: RequestContext, name: string): string {
  const key = "message.holdfast-sold-out";
  const text = ctx.translate(key, { name });
  return text === key ? `Sorry, ${name} is no longer available in the quantity you chose.` : text;
}

/** The message of Vendure's own check, which a storefront may expect from a transition. */
function insufficientStock(ctx: RequestContext, productVariantNames: string): string {
  const key = "message.cannot-transition-to-payment-due-to-insufficient-stock";
  return ctx.translate(key, { productVariantNames });
}

/** Returns the words for the buyer, and logs what only the operator can mend. */
export async function explain(
  ctx: RequestContext,
  db: EntityManager,
  order: Order,
  error: unknown,
  shortageMessage = insufficientStock,
): Promise<string> {
  if (!(error instanceof OutOfStock)) {
    report(`hold the units of order ${order.code}`, error);
    return UNAVAILABLE;
  }
  const names = await db.findBy(ProductVariantTranslation, { base: { id: error.variantId } });
  const best = names.find(({ languageCode }) => languageCode === ctx.languageCode) ?? names[0];
  return shortageMessage(ctx, best?.name ?? error.variantId);
}
