/** Reads which variants Vendure tracks, and with which threshold. */

import { GlobalSettings, ID, ProductVariant } from "@vendure/core";
import { EntityManager, In } from "typeorm";

/** Returns the allowance of each tracked variant, by its id. The others are left out. */
export async function allowances(db: EntityManager, ids: ID[]): Promise<Map<string, number>> {
  const tracked = new Map<string, number>();
  const [shop] = await db.find(GlobalSettings, {
    order: { createdAt: "ASC" },
    loadEagerRelations: false,
  });
  const variants = await db.find(ProductVariant, {
    select: ["id", "trackInventory", "useGlobalOutOfStockThreshold", "outOfStockThreshold"],
    where: { id: In(ids) },
    loadEagerRelations: false,
  });
  for (const variant of variants) {
    const flag: string = variant.trackInventory;
    if (!shop || !(flag === "TRUE" || (flag === "INHERIT" && shop.trackInventory))) continue;
    const { outOfStockThreshold } = variant.useGlobalOutOfStockThreshold ? shop : variant;
    tracked.set(String(variant.id), 0 - outOfStockThreshold);
  }
  return tracked;
}
