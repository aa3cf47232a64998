/** Writes and postpones outbox rows. */

import { ID, RequestContext } from "@vendure/core";
import { randomUUID } from "node:crypto";
import { EntityManager, FindOptionsWhere, In, Raw } from "typeorm";

import { HoldfastOutbox, Work } from "./tables";

const RETRY_SECONDS_MAX = 30;
/** Keeps a statement within PostgreSQL's limit on parameters. */
const BATCH_MAX = 1_000;

export const DUE = Raw((column) => `${column} <= now()`);
/** The kinds of rows that change an item's figures. */
export const CHANGES = In(["delta", "hold"]);
/** The kinds of rows that finish a paid order. */
export const PAID = In(["complete", "refund"]);

export function batches<T>(things: T[]): T[][] {
  const length = Math.ceil(things.length / BATCH_MAX);
  return Array.from({ length }, (_, n) => things.slice(n * BATCH_MAX, (n + 1) * BATCH_MAX));
}

/** Selects the rows that finish a paid order. */
export function paidRows(orderId: ID): FindOptionsWhere<HoldfastOutbox> {
  return { orderId: String(orderId), kind: PAID };
}

export async function enqueuePaid(
  ctx: RequestContext,
  db: EntityManager,
  kind: "complete" | "refund",
  orderId: ID,
): Promise<void> {
  const work = { kind, channelId: String(ctx.channelId) };
  await db.insert(HoldfastOutbox, { kind, work, orderId: String(orderId) });
}

/** Adds the same work for each of some variants. */
export async function enqueue(
  db: EntityManager,
  work: Work,
  variantIds: ID[],
  orderId: string | null = null,
): Promise<void> {
  const ids = [...new Set(variantIds.map(String))];
  const rows = ids.map((variantId) => ({ kind: work.kind, work, variantId, orderId }));
  for (const batch of batches(rows)) await db.insert(HoldfastOutbox, batch);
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
  secondsMax = RETRY_SECONDS_MAX,
): Promise<void> {
  const seconds = `least(2 ^ least(tries, 20), ${secondsMax})`;
  const dueAt = () => `clock_timestamp() + ${seconds} * interval '1 second'`;
  await db.update(HoldfastOutbox, rows, { error, dueAt, tries: () => "tries + 1" });
}
