/**
 * Finds the changes that other plugins and systems make to Vendure's stock levels.
 *
 * Each change that the plugin knows moves the level and its baseline in one transaction. So in any
 * snapshot, their difference is the sum of the foreign changes, even of those made in plain SQL.
 */

import { ID, StockLevel } from "@vendure/core";
import { EntityManager, In } from "typeorm";

import { HoldfastBaseline, HoldfastItem, LevelKey } from "./tables";

type Figures = Pick<StockLevel, "stockOnHand" | "stockAllocated">;

/** A level that differs from its baseline. `onHand` and `allocated` are the differences. */
export interface Drift extends LevelKey, Figures {
  onHand: number;
  allocated: number;
  reserved: number;
}

export function keyOf(level: StockLevel): LevelKey {
  return { variantId: String(level.productVariantId), locationId: String(level.stockLocationId) };
}

/** Selects the levels that Holdfast has taken over, with their baselines. */
function levels(db: EntityManager) {
  const ofLevel = (alias: string) =>
    `${alias}.variantId = CAST(level.productVariantId AS text) ` +
    `AND ${alias}.locationId = CAST(level.stockLocationId AS text)`;
  return db
    .createQueryBuilder(StockLevel, "level")
    .innerJoin(HoldfastItem, "item", ofLevel("item"))
    .leftJoin(HoldfastBaseline, "base", ofLevel("base"))
    .select("item.variantId", "variantId")
    .addSelect("item.locationId", "locationId")
    .addSelect("level.stockOnHand", "stockOnHand")
    .addSelect("level.stockAllocated", "stockAllocated");
}

/** Creates the table and the rows that an earlier version of the plugin did not have. */
export async function createBaselines(db: EntityManager): Promise<void> {
  const { tablePath } = db.connection.getMetadata(HoldfastBaseline);
  const names = tablePath.split(".").map((name) => db.connection.driver.escape(name));
  const table = names.join(".");
  if (!(await db.queryRunner?.hasTable(tablePath))) {
    const create = `CREATE TABLE ${table} ("variantId" varchar, "locationId" varchar,
      "stockOnHand" int NOT NULL, "stockAllocated" int NOT NULL, reserved int NOT NULL DEFAULT 0,
      PRIMARY KEY ("variantId", "locationId"))`;
    await db.query(create).catch((cause: Error) => {
      const advice = `Run this, and let Vendure's user write to the table: ${create}`;
      throw new Error(`HoldfastPlugin could not create a table: ${cause.message}. ${advice}`);
    });
  }
  const columns = `"variantId", "locationId", "stockOnHand", "stockAllocated"`;
  const missing = levels(db).where("base.variantId IS NULL").getQuery();
  await db.query(`INSERT INTO ${table} (${columns})
    SELECT ${columns} FROM (${missing}) missing ON CONFLICT DO NOTHING`);
}

/** Returns the foreign changes of some variants, or of all. */
export function drifts(db: EntityManager, variantIds?: ID[]): Promise<Drift[]> {
  return levels(db)
    .addSelect("level.stockOnHand - base.stockOnHand", "onHand")
    .addSelect("level.stockAllocated - base.stockAllocated", "allocated")
    .addSelect("base.reserved", "reserved")
    .where(variantIds ? { productVariantId: In(variantIds) } : "true")
    .andWhere(
      "(level.stockOnHand, level.stockAllocated) != (base.stockOnHand, base.stockAllocated)",
    )
    .getRawMany();
}

/** Records that the plugin knows of a level's change by `units`. */
export async function shiftBaseline(
  db: EntityManager,
  { variantId, locationId }: LevelKey,
  figure: keyof Figures | "reserved",
  units: number,
): Promise<void> {
  if (units !== 0) await db.increment(HoldfastBaseline, { variantId, locationId }, figure, units);
}

/** Sets the baseline of a level. The caller has locked the level. */
export async function setBaseline(
  db: EntityManager,
  key: LevelKey,
  { stockOnHand, stockAllocated }: Figures,
  reserved: number,
): Promise<void> {
  const row = { ...key, stockOnHand, stockAllocated, reserved };
  await db.upsert(HoldfastBaseline, row, ["variantId", "locationId"]);
}

/** Reads the reserved units of some variants, and returns a look-up by level. */
export async function reservations(db: EntityManager, variantIds: string[]) {
  const all = await db.findBy(HoldfastBaseline, { variantId: In(variantIds) });
  const rows = all.filter((row) => row.reserved > 0);
  return ({ variantId, locationId }: LevelKey): number =>
    rows.find((it) => it.variantId === variantId && it.locationId === locationId)?.reserved ?? 0;
}
