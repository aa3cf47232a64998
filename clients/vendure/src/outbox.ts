/** Writes and postpones outbox rows. */

import { ID } from "@vendure/core";
import { randomUUID } from "node:crypto";
import { EntityManager, FindOptionsWhere } from "typeorm";

import { HoldfastOutbox, Work } from "./tables";

const RETRY_SECONDS_MAX = 30;

/** Adds the same work for each of some variants. */
export async function enqueue(
  db: EntityManager,
  work: Work,
  variantIds: ID[],
  orderId: string | null = null,
): Promise<void> {
  const ids = [...new Set(variantIds.map(String))];
  const rows = ids.map((variantId) => ({ kind: work.kind, work, variantId, orderId }));
  if (rows.length > 0) await db.insert(HoldfastOutbox, rows);
}

export function enqueueDelta(
  db: EntityManager,
  level: { variantId: ID; locationId: ID },
  delta: number,
  reason: string,
): Promise<void> {
  const locationId = String(level.locationId);
  const work = { kind: "delta", locationId, delta, key: randomUUID(), reason } as const;
  return enqueue(db, work, [level.variantId]);
}

/** Records a failure. The pause before the next try doubles each time. */
export async function postpone(
  db: EntityManager,
  rows: FindOptionsWhere<HoldfastOutbox>,
  error: string,
): Promise<void> {
  const seconds = `least(2 ^ least(tries, 10), ${RETRY_SECONDS_MAX})`;
  const dueAt = () => `clock_timestamp() + ${seconds} * interval '1 second'`;
  await db.update(HoldfastOutbox, rows, { error, dueAt, tries: () => "tries + 1" });
}
