/**
 * Locks stock levels, and with them their baselines and sold claims. Vendure 3.7.3 reads a level
 * and then writes it, which loses concurrent changes without these locks.
 *
 * A request locks the levels of all its variants before it changes the first. The order is by
 * variant and then by level, as in later versions of Vendure, so that requests do not deadlock.
 */

import { ID, OrderLine, StockLevel } from "@vendure/core";
import { Any, EntityManager } from "typeorm";

import { tentatively, withLockLimit } from "./database";

/** After so many tries a payment keeps its locks while it waits, so that it cannot starve. */
const YIELDS_MAX = 3;

export async function lockLevels(db: EntityManager, variantIds: ID[]): Promise<StockLevel[]> {
  return variantIds.length > 0 ? withLockLimit(db, () => select(db, variantIds)) : [];
}

/**
 * Like `lockLevels`, but waits for one variant without the locks of the others. Other plugins and
 * plain SQL lock in any order, and would otherwise deadlock with a payment.
 */
export async function lockLevelsYielding(
  db: EntityManager,
  variantIds: ID[],
): Promise<StockLevel[]> {
  let busy: ID[] = [];
  const findBusy = async () => {
    await lockLevels(db, busy);
    const locked = new Set((await select(db, variantIds, "skip_locked")).map(({ id }) => id));
    const levels = await db.findBy(StockLevel, { productVariantId: Any(variantIds) });
    const skipped = levels.find(({ id }) => !locked.has(id));
    return skipped ? [skipped.productVariantId] : [];
  };
  for (let tries = 0; tries < YIELDS_MAX && variantIds.length > 1; tries++) {
    busy = await tentatively(db, findBusy, (found) => found.length === 0);
    if (busy.length === 0) break;
  }
  return lockLevels(db, variantIds);
}

/** Locks the levels of some order lines, and of further variants. */
export async function lockLines(
  db: EntityManager,
  lines: { orderLineId: ID }[],
  variantIds: ID[] = [],
): Promise<void> {
  const where = { id: Any(lines.map((line) => line.orderLineId)) };
  const found = await db.find(OrderLine, { where, loadEagerRelations: false });
  await lockLevels(db, [...found.map((line) => line.productVariantId), ...variantIds]);
}

function select(db: EntityManager, variantIds: ID[], onLocked?: "skip_locked") {
  return db.find(StockLevel, {
    where: { productVariantId: Any(variantIds) },
    order: { productVariantId: "ASC", id: "ASC" },
    loadEagerRelations: false,
    lock: { mode: "pessimistic_write", onLocked },
  });
}
