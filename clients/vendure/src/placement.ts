/** Chooses locations for an order's units, and holds them as carts. */

import { Injectable } from "@nestjs/common";
import { OrderLine, RequestContext, StockLevelService } from "@vendure/core";
import { Refused } from "holdfast-client";
import { randomUUID } from "node:crypto";
import { EntityManager } from "typeorm";

import { Attempts } from "./attempts";
import { share, sum } from "./claims";
import { Holdfast, isRefused, must } from "./holdfast";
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
    private readonly levels: StockLevelService,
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
    for (let choice = 1; ; choice++) {
      const { parts, hasChoice } = await this.choose(ctx, wishes);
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

  private async choose(ctx: RequestContext, wishes: Wish[]) {
    const parts: Part[] = [];
    let hasChoice = false;
    for (const wish of wishes) {
      const [lineId, variantId] = [String(wish.line.id), String(wish.line.productVariantId)];
      const ids = await this.candidates(ctx, wish);
      let room: (locationId: string) => number = () => wish.quantity;
      if (ids.length > 1) {
        hasChoice = true;
        const free = new Map<string, number>();
        for (const id of ids) {
          const { available } = await this.holdfast.figures(this.holdfast.item(variantId, id));
          const chosen = parts.filter((it) => it.variantId === variantId && it.locationId === id);
          free.set(id, available - sum(chosen, (part) => part.open));
        }
        room = (id) => free.get(id) ?? 0;
      }
      const shares = share(ids, wish.quantity, room);
      if (sum(shares, ([, units]) => units) < wish.quantity) throw new OutOfStock(variantId);
      parts.push(...shares.map(([locationId, open]) => ({ lineId, variantId, locationId, open })));
    }
    return { parts, hasChoice };
  }

  /** Returns the channel's locations for a line. The choice of the shop's strategy comes first. */
  private async candidates(ctx: RequestContext, { line, quantity }: Wish): Promise<string[]> {
    const levels = await this.levels.getStockLevelsForVariant(ctx, line.productVariantId);
    levels.sort(
      (a, b) => a.stockLocation.createdAt.getTime() - b.stockLocation.createdAt.getTime(),
    );
    const ids = levels.map((level) => String(level.stockLocationId));
    if (ids.length < 2) return ids;
    const all = levels.map((level) => level.stockLocation);
    const chosen = await this.shopStrategy.it.forAllocation(ctx, all, line, quantity);
    const preferred = chosen.map(({ location }) => String(location.id));
    return [...new Set([...preferred.filter((id) => ids.includes(id)), ...ids])];
  }

  private async placeCart(db: EntityManager, order: OrderName, parts: Part[]) {
    const [head, ...lines] = parts.map(({ variantId, locationId, open }) => {
      return { item: this.holdfast.item(variantId, locationId), quantity: open };
    });
    if (!head) return [];
    const cart = { key: randomUUID(), item: head.item, buyer: order.code };
    const variantIds = parts.map((part) => part.variantId);
    await this.attempts.record(order.id, cart, variantIds);
    const placed = await this.holdfast.client.place(head.item, {
      key: cart.key,
      buyer: cart.buyer,
      quantity: head.quantity,
      lines,
      ttl_ms: this.holdfast.settings.holdMs,
    });
    if (placed.outcome === "refused") await this.attempts.forget(db, order.id, [cart.key]);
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
