/**
 * Copies Holdfast's figures into Vendure's stock levels. Held units are left out, because they
 * would count against their own buyer. So is the allowance: Vendure applies its threshold itself.
 */

import { StockLevel } from "@vendure/core";
import { Stock } from "holdfast-client";
import { EntityManager, MoreThan, Not } from "typeorm";

import { drifts, keyOf, reservations, setBaseline } from "./baseline";
import { Holdfast } from "./holdfast";
import { enqueue } from "./outbox";
import { HoldfastClaim, HoldfastItem, HoldfastOutbox } from "./tables";

export function asLevel({ on_hand = 0, sold, shipped }: Stock, parked: number, reserved: number) {
  return { stockOnHand: on_hand + parked, stockAllocated: sold - shipped + parked + reserved };
}

export function isSameLevel(a: ReturnType<typeof asLevel>, b: StockLevel): boolean {
  return a.stockOnHand === b.stockOnHand && a.stockAllocated === b.stockAllocated;
}

export async function parkedUnits(db: EntityManager, variantId: string, locationId: string) {
  const where = { variantId, locationId, parked: MoreThan(0) };
  return (await db.sum(HoldfastClaim, "parked", where)) ?? 0;
}

/**
 * Refreshes a variant's levels, and returns whether one changed. The caller has the variant's lock,
 * and has deleted the `moved` rows that exist before this read.
 *
 * While the two systems differ by a change of Vendure's, that change has an outbox row, differs
 * from its baseline, or has a level's lock. The refresh then waits for a later round.
 */
export async function mirror(holdfast: Holdfast, db: EntityManager, variantId: string) {
  const figures = new Map<string, Stock>();
  for (const { locationId } of await db.findBy(HoldfastItem, { variantId })) {
    figures.set(locationId, await holdfast.figures(holdfast.item(variantId, locationId)));
  }
  if (figures.size === 0) return false;
  const where = { productVariantId: variantId };
  const levels = await db.find(StockLevel, {
    where,
    loadEagerRelations: false,
    lock: { mode: "pessimistic_write", onLocked: "skip_locked" },
  });
  const isLocked = levels.length < (await db.countBy(StockLevel, where));
  const rows = await db.findBy(HoldfastOutbox, { variantId, kind: Not("compare" as const) });
  if (isLocked || rows.length > 0 || (await drifts(db, [variantId])).length > 0) {
    // Unlike an attempt, a row of the variant itself causes that round.
    if (rows.every((row) => row.orderId)) await enqueue(db, { kind: "compare" }, [variantId]);
    return false;
  }
  const reservedAt = await reservations(db, [variantId]);
  let hasChanged = false;
  for (const level of levels) {
    const key = keyOf(level);
    const stock = figures.get(key.locationId);
    if (!stock) continue;
    const parked = await parkedUnits(db, variantId, key.locationId);
    const wanted = asLevel(stock, parked, reservedAt(key));
    await setBaseline(db, key, wanted, reservedAt(key));
    if (isSameLevel(wanted, level)) continue;
    await db.update(StockLevel, level.id, wanted);
    hasChanged = true;
  }
  return hasChanged;
}
