/** Turns a foreign change of a stock level into work for Holdfast. */

import { EntityManager, Not } from "typeorm";

import { drifts, shiftBaseline } from "./baseline";
import { Holdfast } from "./holdfast";
import { asLevel, parkedUnits } from "./mirror";
import { CHANGES, enqueue, enqueueDelta } from "./outbox";
import { HoldfastBaseline, HoldfastClaim, HoldfastOutbox, LevelKey } from "./tables";

/**
 * Adopts the change of one level. The caller has the variant's lock. The level's lock is not
 * needed, and the request that waits for this may have it: shifts of a baseline commute.
 */
export async function adopt(holdfast: Holdfast, db: EntityManager, key: LevelKey): Promise<void> {
  const { variantId, locationId } = key;
  const drift = (await drifts(db, [variantId])).find((it) => it.locationId === locationId);
  if (!drift) return;
  const parked = await parkedUnits(db, variantId, locationId);
  if (drift.onHand !== 0) {
    // A warehouse may have sent the same count to both systems.
    const known = asLevel(await holdfast.figures(holdfast.item(variantId, locationId)), parked, 0);
    const isBehind = await db.existsBy(HoldfastOutbox, { variantId, kind: CHANGES });
    if (isBehind || known.stockOnHand !== drift.stockOnHand) {
      await enqueueDelta(db, key, drift.onHand, "changed in Vendure's database");
    }
    await shiftBaseline(db, key, "stockOnHand", drift.onHand);
  }
  if (drift.allocated !== 0) {
    // A foreign change can neither free the units of an order nor reserve them a second time.
    const sold = { variantId, locationId, state: Not("held" as const) };
    await shiftBaseline(db, key, "stockAllocated", drift.allocated);
    // The shift has locked the baseline, so no order changes between these two reads.
    const ordered = parked + ((await db.sum(HoldfastClaim, "open", sold)) ?? 0);
    const { stockAllocated } = await db.findOneByOrFail(HoldfastBaseline, {
      variantId,
      locationId,
    });
    const reserved = Math.min(drift.reserved + drift.allocated, stockAllocated - ordered);
    await shiftBaseline(db, key, "reserved", Math.max(reserved, 0) - drift.reserved);
  }
  await enqueue(db, { kind: "compare" }, [variantId]);
}
