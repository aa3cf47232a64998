/**
 * Corrects `stockOnHand` in the transaction in which Vendure miscounts it. Otherwise the error
 * would be adopted as a foreign change.
 */

import { RequestContext, StockLevel } from "@vendure/core";
import { EntityManager } from "typeorm";

import { shiftBaseline } from "./baseline";
import { allowances } from "./catalog";
import { HoldfastClaim } from "./tables";

/** The units that Vendure has put on the shelf in a request, by the id of their claim. */
const counted = new WeakMap<RequestContext, Map<number, number>>();

export function noteCounted(ctx: RequestContext, { id }: HoldfastClaim, units: number): void {
  const notes = counted.get(ctx) ?? new Map<number, number>();
  counted.set(ctx, notes.set(id, (notes.get(id) ?? 0) + units));
}

/** Returns whether the request moves the units of a claim, which `correctShelf` will record. */
export function isCounting(ctx: RequestContext): boolean {
  return (counted.get(ctx)?.size ?? 0) > 0;
}

/** Makes the level show that `units` of the claim have come back, or have left if negative. */
export async function correctShelf(
  ctx: RequestContext,
  db: EntityManager,
  { id, variantId, locationId }: HoldfastClaim,
  units: number,
): Promise<void> {
  const error = units - (counted.get(ctx)?.get(id) ?? 0);
  counted.get(ctx)?.delete(id);
  await shiftBaseline(db, { variantId, locationId }, "stockOnHand", units);
  if (error === 0 || !(await allowances(db, [variantId])).has(variantId)) return;
  const level = { productVariantId: variantId, stockLocationId: locationId };
  await db.increment(StockLevel, level, "stockOnHand", error);
}
