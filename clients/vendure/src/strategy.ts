/**
 * Tells Vendure the locations of an order's claims. Lines without claims are left to the shop's
 * own strategy. So is `getAvailableStock`: it reads the stock levels, which mirror Holdfast, so
 * that a request sees its own changes and the catalogue works without Holdfast.
 */

import {
  ID,
  IllegalOperationError,
  Injector,
  LocationWithQuantity,
  Order,
  OrderLine,
  RequestContext,
  StockLevel,
  StockLocation,
  StockLocationStrategy,
} from "@vendure/core";
import { EntityManager, In } from "typeorm";

import { shiftBaseline } from "./baseline";
import { allowances } from "./catalog";
import { Checkout, nameOf, UNAVAILABLE } from "./checkout";
import { share, soldClaims, sum } from "./claims";
import { checkingPaidOrder, reallocating } from "./context";
import { Database } from "./database";
import { report } from "./holdfast";
import { lockLevels } from "./level-locks";
import { OutOfStock } from "./placement";
import { noteCounted } from "./shelf";
import { PLENTY } from "./shop-strategy";
import { HoldfastClaim } from "./tables";
import { claimShippedLine } from "./takeover";
import { VariantSync } from "./variant-sync";

type Query = [ctx: RequestContext, locations: StockLocation[], line: OrderLine, quantity: number];
type Shares = [HoldfastClaim, number][];

export class HoldfastStrategy implements StockLocationStrategy {
  private database!: Database;
  private checkout!: Checkout;
  private variants!: VariantSync;

  constructor(readonly shop: StockLocationStrategy) {}

  async init(injector: Injector): Promise<void> {
    this.database = injector.get(Database);
    this.checkout = injector.get(Checkout);
    this.variants = injector.get(VariantSync);
    await this.shop.init?.(injector);
  }

  async destroy(): Promise<void> {
    await this.shop.destroy?.();
  }

  getAvailableStock(ctx: RequestContext, variantId: ID, levels: StockLevel[]) {
    // Vendure would refuse the order and lose its payment. The sale decides instead.
    if (checkingPaidOrder.isSet(ctx)) return { stockOnHand: PLENTY, stockAllocated: 0 };
    return this.shop.getAvailableStock(ctx, variantId, levels);
  }

  async forAllocation(...query: Query): Promise<LocationWithQuantity[]> {
    const [ctx, locations, line, quantity] = query;
    const shares = reallocating.isSet(ctx)
      ? await this.choose(query, "newest", (claim) => claim.fulfilled)
      : await this.database.inside(ctx, (db, ctx) => this.take(ctx, db, line, quantity));
    const parts = shares ? located(shares, locations) : await this.shop.forAllocation(...query);
    return this.noteAllocated(query, parts, 1);
  }

  async forSale(...query: Query): Promise<LocationWithQuantity[]> {
    const [ctx, locations] = query;
    const shares = await this.choose(query, "oldest", (claim) => claim.open + claim.parked);
    for (const [claim, units] of shares ?? []) noteCounted(ctx, claim, -units);
    const parts = shares ? located(shares, locations) : await this.shop.forSale(...query);
    return this.noteAllocated(query, parts, -1);
  }

  async forRelease(...query: Query): Promise<LocationWithQuantity[]> {
    const [, locations] = query;
    const shares = await this.choose(query, "newest", (claim) => claim.open + claim.parked);
    const parts = shares ? located(shares, locations) : await this.shop.forRelease(...query);
    return this.noteAllocated(query, parts, -1);
  }

  async forCancellation(...query: Query): Promise<LocationWithQuantity[]> {
    const [ctx, locations] = query;
    const shares = await this.choose(query, "newest", (claim) => claim.fulfilled);
    for (const [claim, units] of shares ?? []) noteCounted(ctx, claim, units);
    return shares ? located(shares, locations) : this.shop.forCancellation(...query);
  }

  /** Moves the baselines as Vendure is about to move `stockAllocated`. Returns the parts. */
  private noteAllocated([ctx, , line]: Query, parts: LocationWithQuantity[], sign: 1 | -1) {
    const variantId = String(line.productVariantId);
    return this.database.inside(ctx, async (db) => {
      if (!(await allowances(db, [variantId])).has(variantId)) return parts;
      for (const { location, quantity } of parts) {
        const key = { variantId, locationId: String(location.id) };
        await shiftBaseline(db, key, "stockAllocated", sign * quantity);
      }
      return parts;
    });
  }

  /** Shares a movement out among the line's claims, if it has any. */
  private choose(query: Query, from: "oldest" | "newest", room: (it: HoldfastClaim) => number) {
    const [ctx, , line, quantity] = query;
    return this.database.inside(ctx, async (db) => {
      await lockLevels(db, [line.productVariantId]);
      await claimShippedLine(db, line);
      const claims = await soldClaims(db, line.id);
      if (from === "newest") claims.reverse();
      return claims.length > 0 ? share(claims, quantity, room) : undefined;
    });
  }

  /** Allocates the units that the checkout took, and takes any more, as for a modification. */
  private async take(ctx: RequestContext, db: EntityManager, line: OrderLine, quantity: number) {
    const lineId = String(line.id);
    const unallocated = () => db.findBy(HoldfastClaim, { lineId, state: "sold" });
    let claims = await unallocated();
    const missing = () => quantity - sum(claims, (claim) => claim.open);
    if (missing() > 0) {
      const variantId = String(line.productVariantId);
      if (!(await allowances(db, [variantId])).has(variantId)) return undefined;
      const order = nameOf(await db.findOneByOrFail(Order, { lines: { id: line.id } }));
      try {
        // A shop's own StockAllocationStrategy may allocate before the payment.
        if (await db.existsBy(HoldfastClaim, { lineId, state: "held" })) {
          await this.checkout.sell(ctx, db, order);
          await this.checkout.keep(ctx, order.id, "sold");
        } else {
          await this.variants.prepare(db, [variantId]);
          await claimShippedLine(db, line);
          await this.checkout.add(ctx, db, order, { line, quantity: missing() });
        }
      } catch (error) {
        if (error instanceof OutOfStock) throw new IllegalOperationError(error.message);
        report(`allocate units to order ${order.code}`, error);
        throw new IllegalOperationError(UNAVAILABLE);
      }
      claims = await unallocated();
    }
    await db.update(HoldfastClaim, { id: In(claims.map(({ id }) => id)) }, { state: "allocated" });
    return share(claims, quantity, (claim) => claim.open);
  }
}

function located(shares: Shares, locations: StockLocation[]): LocationWithQuantity[] {
  return locations.flatMap((location) => {
    const here = shares.filter(([claim]) => claim.locationId === String(location.id));
    return here.length > 0 ? { location, quantity: sum(here, ([, units]) => units) } : [];
  });
}
