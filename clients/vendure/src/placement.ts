/** Chooses locations for an order's units, and holds them as carts. */

import { Injectable } from "@nestjs/common";
import { OrderLine, RequestContext } from "@vendure/core";
import { Refused } from "holdfast-client";
import { randomUUID } from "node:crypto";
import { EntityManager } from "typeorm";

import { Attempts } from "./attempts";
import { allowances } from "./catalog";
import { share, sum } from "./claims";
import { Holdfast, isRefused, must } from "./holdfast";
import { Outage } from "./outage";
import { ShopStrategy } from "./shop-strategy";
import { HoldfastClaim } from "./tables";
import { VariantSync } from "./variant-sync";

/** A cart has its own item and up to 32 lines. */
const CART_PARTS_MAX = 33;
/** Another buyer can empty a location between the choice and the placement. */
const CHOICES_MAX = 3;
const NOT_ON_SALE = [
  "sold-out",
  "insufficient-stock",
  "item-closed",
  "sale-not-open",
  "buyer-limit",
];

export class OutOfStock extends Error {
  constructor(readonly variantId: string) {
    super(`Too few units of variant ${variantId} are free: the rest are sold or in a checkout`);
  }
}

export interface OrderName {
  id: string;
  code: string;
}

export interface Wish {
  line: OrderLine;
  quantity: number;
}

type Part = Pick<HoldfastClaim, "lineId" | "variantId" | "locationId" | "open">;

@Injectable()
export class Placement {
  constructor(
    private readonly holdfast: Holdfast,
    private readonly attempts: Attempts,
    private readonly variants: VariantSync,
    private readonly shopStrategy: ShopStrategy,
    private readonly outage: Outage,
  ) {}

  /** Holds all the units or none, and stores their claims. The caller has the order's lock. */
  async place(
    ctx: RequestContext,
    db: EntityManager,
    order: OrderName,
    wishes: Wish[],
  ): Promise<HoldfastClaim[]> {
    const variantIds = wishes.map(({ line }) => String(line.productVariantId));
    await this.variants.prepare(db, variantIds);
    await this.attempts.freeAbandoned(db, variantIds);
    for (let choice = 1; ; choice++) {
      const { parts, hasChoice } = await this.choose(ctx, db, wishes);
      try {
        const claims: HoldfastClaim[] = [];
        for (let at = 0; at < parts.length; at += CART_PARTS_MAX) {
          claims.push(...(await this.placeCart(db, order, parts.slice(at, at + CART_PARTS_MAX))));
        }
        return await db.save(claims);
      } catch (error) {
        if (!(error instanceof OutOfStock && hasChoice && choice < CHOICES_MAX)) throw error;
        await this.attempts.undo(db, order.id);
      }
    }
  }

  private async choose(ctx: RequestContext, db: EntityManager, wishes: Wish[]) {
    const parts: Part[] = [];
    let hasChoice = false;
    for (const wish of wishes) {
      const [lineId, variantId] = [String(wish.line.id), String(wish.line.productVariantId)];
      const ids = await this.shopStrategy.locations(ctx, db, wish.line, wish.quantity);
      let shares = share(ids, wish.quantity, () => wish.quantity);
      if (ids.length > 1) {
        hasChoice = true;
        const { free, total } = await this.room(db, variantId, ids, parts);
        shares = share(ids, Math.min(wish.quantity, total), (id) => free.get(id) ?? 0);
      }
      if (sum(shares, ([, units]) => units) < wish.quantity) throw new OutOfStock(variantId);
      parts.push(...shares.map(([locationId, open]) => ({ lineId, variantId, locationId, open })));
    }
    return { parts, hasChoice };
  }

  /**
   * Returns the free units of each location, and of all together. As in Vendure's own check, the
   * total counts the threshold once, and a location that is short lowers it.
   */
  private async room(db: EntityManager, variantId: string, ids: string[], parts: Part[]) {
    const allowance = (await allowances(db, [variantId])).get(variantId) ?? 0;
    const free = new Map<string, number>();
    for (const id of ids) {
      const item = this.holdfast.item(variantId, id);
      const row = await this.outage.guard(() => this.holdfast.figures(item));
      const chosen = parts.filter((it) => it.variantId === variantId && it.locationId === id);
      const taken = row.held + row.sold - row.shipped + sum(chosen, (part) => part.open);
      free.set(id, row.on_hand + row.allowance - taken);
    }
    return { free, total: allowance + sum([...free.values()], (units) => units - allowance) };
  }

  private async placeCart(db: EntityManager, order: OrderName, parts: Part[]) {
    const [head, ...lines] = parts.map(({ variantId, locationId, open }) => {
      return { item: this.holdfast.item(variantId, locationId), quantity: open };
    });
    if (!head) return [];
    const cart = { key: randomUUID(), item: head.item, buyer: order.code };
    const variantIds = parts.map((part) => part.variantId);
    await this.attempts.record(order.id, cart, variantIds);
    const placed = await this.outage.guard((client) =>
      client.place(head.item, {
        key: cart.key,
        buyer: cart.buyer,
        quantity: head.quantity,
        lines,
        ttl_ms: this.holdfast.settings.holdMs,
      }),
    );
    if (placed.outcome === "refused") await this.attempts.discard(order.id, cart);
    if (isRefused(placed, ...NOT_ON_SALE)) {
      throw new OutOfStock(variantIds[refusedPart(placed)] ?? "");
    }
    const { hold } = must(placed);
    const holds = [hold, ...(hold.lines ?? [])];
    if (holds.length !== parts.length) throw new Error(`cart ${hold.id} came without its lines`);
    const placedCart = { ...cart, id: hold.id };
    return parts.map((part, at) => {
      const claim = { ...part, orderId: order.id, holdId: holds[at]?.id, cart: placedCart };
      return db.create(HoldfastClaim, { ...claim, state: "held" });
    });
  }
}

function refusedPart({ problem }: Refused): number {
  return typeof problem.line === "number" ? problem.line + 1 : 0;
}
