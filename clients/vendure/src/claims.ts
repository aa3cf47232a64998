/**
 * Keeps an order line's sold claims in step with its quantity and its fulfilments.
 *
 * The quantities of Vendure's stock movements are not used. A line that spans two locations reports
 * its whole quantity for each, and cancelling one unit of a half-fulfilled line reports both a
 * release and a cancellation.
 */

import {
  Allocation,
  FulfillmentLine,
  ID,
  OrderLine,
  RequestContext,
  StockLevel,
} from "@vendure/core";
import { EntityManager, In, Not } from "typeorm";

import { keyOf } from "./baseline";
import { lockLevels } from "./level-locks";
import { enqueue, enqueueDelta } from "./outbox";
import { correctShelf, isCounting } from "./shelf";
import { HoldfastClaim } from "./tables";

/** The units of a fulfilment in one of these states are on the shelf. */
export const NOT_FULFILLED = ["Created", "Cancelled"];

export const kept = (claim: HoldfastClaim): number => claim.open + claim.parked + claim.fulfilled;

export function sum<T>(things: T[], units: (thing: T) => number): number {
  return things.reduce((total, thing) => total + units(thing), 0);
}

/** Shares out at most `units`, filling each thing's room in turn. */
export function share<T>(things: T[], units: number, room: (thing: T) => number): [T, number][] {
  const shares: [T, number][] = [];
  for (const thing of things) {
    const part = Math.min(units, room(thing));
    if (part <= 0) continue;
    shares.push([thing, part]);
    units -= part;
  }
  return shares;
}

/** Returns false if the location of a claim has been deleted. */
export function haveLevels(claims: HoldfastClaim[], levels: StockLevel[]): boolean {
  const keys = levels.map(keyOf);
  return claims.every(({ variantId, locationId }) =>
    keys.some((key) => key.variantId === variantId && key.locationId === locationId),
  );
}

export function soldClaims(db: EntityManager, lineId: ID): Promise<HoldfastClaim[]> {
  const where = { lineId: String(lineId), state: Not("held" as const) };
  return db.find(HoldfastClaim, { where, order: { id: "ASC" } });
}

/** Returns where Vendure has allocated `quantity` units of a line, as units by location. */
export async function allocatedAt(
  db: EntityManager,
  lineId: ID,
  quantity: number,
): Promise<[string, number][]> {
  const where = { orderLine: { id: lineId } };
  const allocations = await db.find(Allocation, { where, order: { id: "ASC" } });
  const shares = share(allocations, quantity, (allocation) => allocation.quantity);
  return shares.map(([{ stockLocationId }, units]) => [String(stockLocationId), units]);
}

export async function fulfilledUnits(db: EntityManager, lineId: ID): Promise<number> {
  const where = { orderLineId: lineId, fulfillment: { state: Not(In(NOT_FULFILLED)) } };
  return sum(await db.find(FulfillmentLine, { where }), (line) => line.quantity);
}

/**
 * Follows changes of lines or of their fulfilments, and writes the outbox rows for them. A line
 * that is in step takes no lock, so that a capture or a dispatch does not wait for a stock update.
 */
export async function rebalance(
  ctx: RequestContext,
  db: EntityManager,
  lineIds: ID[],
): Promise<void> {
  const variantOfLine = new Map<ID, string>();
  for (const lineId of lineIds) {
    const claims = await soldClaims(db, lineId);
    if (!claims[0]) continue;
    const { quantity, fulfilled } = await targetOf(db, lineId);
    const isInStep =
      sum(claims, kept) <= quantity && sum(claims, (it) => it.fulfilled) === fulfilled;
    if (!isInStep || isCounting(ctx)) variantOfLine.set(lineId, claims[0].variantId);
  }
  await lockLevels(db, [...variantOfLine.values()]);
  for (const lineId of variantOfLine.keys()) await rebalanceLine(ctx, db, lineId);
}

/** Returns a line with the units that it still wants, and the fulfilled part of those. */
async function targetOf(db: EntityManager, lineId: ID) {
  const line = await db.findOne(OrderLine, {
    where: { id: lineId },
    relations: { order: true },
    loadEagerRelations: false,
  });
  const quantity = !line || line.order.state === "Cancelled" ? 0 : line.quantity;
  return { line, quantity, fulfilled: Math.min(await fulfilledUnits(db, lineId), quantity) };
}

async function rebalanceLine(ctx: RequestContext, db: EntityManager, lineId: ID): Promise<void> {
  const claims = await soldClaims(db, lineId);
  const before = claims.map((claim) => ({ ...claim }));
  const { line, quantity, fulfilled: target } = await targetOf(db, lineId);
  fulfil(claims, target);

  const newest = claims.toReversed();
  for (const [claim, units] of share(newest, sum(claims, kept) - quantity, (it) => it.parked)) {
    claim.parked -= units;
    await enqueueDelta(db, claim, units, `back from order ${line?.order.code ?? claim.orderId}`);
  }
  for (const [claim, units] of share(newest, sum(claims, kept) - quantity, (it) => it.open)) {
    claim.open -= units;
  }

  for (const [at, claim] of claims.entries()) {
    const { holdId, open, fulfilled, parked, shipped, variantId } = claim;
    await correctShelf(ctx, db, claim, (before[at]?.fulfilled ?? 0) - fulfilled);
    if (JSON.stringify(claim) === JSON.stringify(before[at])) continue;
    await db.update(HoldfastClaim, claim.id, { open, fulfilled, parked, shipped });
    const work = holdId && ({ kind: "hold", holdId, shipped, sold: open + shipped } as const);
    await enqueue(db, work || { kind: "moved" }, [variantId]);
  }
}

/** Makes `target` units fulfilled. Shipping is final, so units that come back are parked. */
function fulfil(claims: HoldfastClaim[], target: number): void {
  const missing = () => target - sum(claims, (claim) => claim.fulfilled);
  for (const [claim, units] of share(claims.toReversed(), -missing(), (it) => it.fulfilled)) {
    claim.fulfilled -= units;
    claim.parked += units;
  }
  for (const [claim, units] of share(claims, missing(), (it) => it.parked + it.open)) {
    const shipping = Math.max(units - claim.parked, 0);
    claim.parked -= units - shipping;
    claim.open -= shipping;
    claim.shipped += shipping;
    claim.fulfilled += units;
  }
}
