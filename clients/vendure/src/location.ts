/**
 * Follows the deletion of a stock location. After a transfer, the sold claims move to the target
 * without their holds. The target is then taken over again, which counts it and gives them new
 * holds before anybody can buy there.
 */

import { ID, StockLevel } from "@vendure/core";
import { EntityManager, In, MoreThan, Not } from "typeorm";

import { setBaseline } from "./baseline";
import { lockLevels } from "./level-locks";
import { batches, enqueue } from "./outbox";
import { HoldfastBaseline, HoldfastClaim, HoldfastItem } from "./tables";

/** Runs Vendure's `remove`, which may refuse, with the levels of the location's variants locked. */
export async function deleteLocation<T>(
  db: EntityManager,
  { id, transferToLocationId }: { id: ID; transferToLocationId?: ID },
  remove: () => Promise<T>,
): Promise<T> {
  const levels = await db.findBy(StockLevel, { stockLocationId: id });
  const variants = levels.map((level) => String(level.productVariantId));
  await lockLevels(db, variants);
  const result = await remove();
  if (await db.existsBy(StockLevel, { stockLocationId: id })) return result;

  const source = String(id);
  const target = transferToLocationId ? String(transferToLocationId) : source;
  if (target !== source) {
    await moveClaims(db, source, target);
    await moveBaselines(db, source, target);
  }
  await db.delete(HoldfastBaseline, { locationId: source });
  for (const ids of batches(variants)) {
    await db.delete(HoldfastItem, { variantId: In(ids), locationId: In([source, target]) });
    await enqueue(db, { kind: "moved" }, ids);
  }
  return result;
}

async function moveClaims(db: EntityManager, source: string, target: string): Promise<void> {
  const sold = { locationId: source, state: Not("held" as const) };
  const open = await db.findBy(HoldfastClaim, { ...sold, open: MoreThan(0) });
  for (const { holdId, shipped, variantId } of open) {
    if (holdId) await enqueue(db, { kind: "hold", holdId, shipped, sold: shipped }, [variantId]);
  }
  await db.update(HoldfastClaim, sold, { locationId: target, holdId: null });
}

/** Adds the source's baselines to the target's, as Vendure has done with the levels. */
async function moveBaselines(db: EntityManager, source: string, target: string): Promise<void> {
  for (const from of await db.findBy(HoldfastBaseline, { locationId: source })) {
    const key = { variantId: from.variantId, locationId: target };
    const to = await db.findOneBy(HoldfastBaseline, key);
    const stockOnHand = from.stockOnHand + (to?.stockOnHand ?? 0);
    const stockAllocated = from.stockAllocated + (to?.stockAllocated ?? 0);
    const reserved = from.reserved + (to?.reserved ?? 0);
    await setBaseline(db, key, { stockOnHand, stockAllocated }, reserved);
  }
}
