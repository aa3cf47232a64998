/**
 * Moves a stock level into Holdfast: its units on hand become the item's count, and each open order
 * gets a sold hold. No checkout uses the item before its row in `holdfast_item` is committed, so an
 * interrupted takeover is simply repeated.
 */

import { FulfillmentLine, Logger, Order, OrderLine, StockLevel } from "@vendure/core";
import { randomUUID } from "node:crypto";
import { EntityManager, IsNull, MoreThan } from "typeorm";

import { endHold } from "./attempts";
import { keyOf, setBaseline } from "./baseline";
import { allocatedAt, fulfilledUnits, NOT_FULFILLED, share, sum } from "./claims";
import { Holdfast, LOG, must } from "./holdfast";
import { parkedUnits } from "./mirror";
import { HoldfastBaseline, HoldfastClaim, HoldfastItem } from "./tables";

const REFERENCE = "takeover";
const EXTENSIONS_MAX = 16;

type OpenClaim = Pick<HoldfastClaim, "orderId" | "lineId" | "locationId" | "open" | "fulfilled"> & {
  /** Set if the claim is stored already. */
  id?: number;
  buyer: string;
};

/** Takes over some levels of one variant. The caller has locked them. */
export async function takeOver(
  holdfast: Holdfast,
  db: EntityManager,
  levels: StockLevel[],
  { variantId, allowance: whole }: Pick<HoldfastItem, "variantId" | "allowance">,
): Promise<void> {
  const { client } = holdfast;
  const unclaimed = [
    ...(await unclaimedUnits(db, variantId)),
    ...(await movedUnits(db, variantId)),
  ];
  for (const level of levels) {
    const locationId = String(level.stockLocationId);
    const item = holdfast.item(variantId, locationId);
    if (await client.getItem(item)) await endOrphans(holdfast, db, item, variantId);
    else await client.putItem(item, { total: 0, hold: { max_extends: EXTENSIONS_MAX } });

    const claims = unclaimed.filter((claim) => claim.locationId === locationId);
    const parked = await parkedUnits(db, variantId, locationId);
    const onHand = level.stockOnHand - parked;
    const row = await holdfast.figures(item);
    const allocated = row.sold - row.shipped + sum(claims, (claim) => claim.open);
    const reserved = await stillReserved(db, level, allocated + parked);
    const allowance = whole - reserved;
    // An oversold shop has promised more than its shelf and allowance hold.
    const room = Math.max(allowance, row.held + allocated - onHand);
    const reason = "taken over from Vendure";
    const count = { key: randomUUID(), allowance: room, reason };
    const counted = must(await client.count(row, onHand, count));
    for (const { buyer, ...claim } of claims) {
      const holdId = claim.open > 0 ? await sell(holdfast, item, buyer, claim.open) : null;
      await db.save(HoldfastClaim, { ...claim, variantId, holdId, shipped: 0, state: "allocated" });
    }
    if (room !== allowance) {
      must(await client.setAllowance(counted, allowance, { key: randomUUID(), reason }));
    }
    await db.insert(HoldfastItem, { variantId, locationId, allowance });
    await setBaseline(db, keyOf(level), level, reserved);
    if (allocated + parked + reserved !== level.stockAllocated) {
      const figures = `${allocated + parked} units, not Vendure's ${level.stockAllocated}`;
      Logger.warn(`The open orders of ${item} need ${figures}; the orders count`, LOG);
    }
  }
}

/**
 * Gives claims to a line that had shipped completely before the takeover, when it changes for the
 * first time. Any other line got its claims at the takeover or in its checkout.
 */
export async function claimShippedLine(db: EntityManager, line: OrderLine): Promise<void> {
  const [lineId, variantId] = [String(line.id), String(line.productVariantId)];
  if (await db.existsBy(HoldfastClaim, { lineId })) return;
  if (!(await db.existsBy(HoldfastItem, { variantId }))) return;
  for (const [locationId, fulfilled] of await allocatedAt(db, lineId, line.quantity)) {
    const order = await db.findOneByOrFail(Order, { lines: { id: line.id } });
    const claim = { orderId: String(order.id), lineId, variantId, locationId, fulfilled };
    await db.insert(HoldfastClaim, { ...claim, open: 0, state: "allocated" });
  }
}

/** Returns the claims that the variant's allocated and not completely fulfilled lines lack. */
async function unclaimedUnits(db: EntityManager, variantId: string): Promise<OpenClaim[]> {
  const query = db.createQueryBuilder(OrderLine, "line");
  const fulfilled = query
    .subQuery()
    .select("COALESCE(SUM(part.quantity), 0)")
    .from(FulfillmentLine, "part")
    .innerJoin("part.fulfillment", "parcel")
    .where("part.orderLineId = line.id AND parcel.state NOT IN (:...NOT_FULFILLED)", {
      NOT_FULFILLED,
    });
  const lines = await query
    .innerJoinAndSelect("line.order", "placed")
    .innerJoin("line.allocations", "allocation")
    .where("line.productVariantId = :variantId AND placed.state != 'Cancelled'", { variantId })
    .andWhere(`line.quantity > ${fulfilled.getQuery()}`, fulfilled.getParameters())
    .getMany();
  const claims: OpenClaim[] = [];
  for (const { id, quantity, order } of lines) {
    const own = { lineId: String(id), orderId: String(order.id), buyer: order.code };
    if (await db.existsBy(HoldfastClaim, { lineId: own.lineId })) continue;
    const parts = await allocatedAt(db, id, quantity);
    const gone = new Map(share(parts, await fulfilledUnits(db, id), ([, units]) => units));
    for (const part of parts) {
      const [[locationId, units], fulfilled] = [part, gone.get(part) ?? 0];
      claims.push({ ...own, locationId, fulfilled, open: units - fulfilled });
    }
  }
  return claims;
}

/** Returns the claims that have come from a deleted location, and have no hold yet. */
async function movedUnits(db: EntityManager, variantId: string): Promise<OpenClaim[]> {
  const where = { variantId, holdId: IsNull(), open: MoreThan(0) };
  const claims: OpenClaim[] = [];
  for (const claim of await db.findBy(HoldfastClaim, where)) {
    const order = await db.findOneBy(Order, { id: claim.orderId });
    claims.push({ ...claim, buyer: order?.code ?? claim.orderId });
  }
  return claims;
}

/** Returns the units that other systems have reserved since an earlier takeover of the level. */
async function stillReserved(db: EntityManager, level: StockLevel, ordered: number) {
  const before = await db.findOneBy(HoldfastBaseline, keyOf(level));
  if (!before) return 0;
  const known = Math.max(before.stockAllocated - before.reserved, ordered);
  return Math.max(level.stockAllocated - known, 0);
}

async function sell({ client }: Holdfast, item: string, buyer: string, quantity: number) {
  const key = randomUUID();
  const { hold } = must(await client.place(item, { key, buyer, quantity, reference: REFERENCE }));
  must(await client.confirm(hold.id, { key: `confirm-${key}` }));
  return hold.id;
}

/** Ends the holds of an interrupted takeover. */
async function endOrphans(holdfast: Holdfast, db: EntityManager, item: string, variantId: string) {
  const claims = await db.find(HoldfastClaim, { select: ["holdId"], where: { variantId } });
  const claimed = new Set(claims.map((claim) => claim.holdId));
  for await (const { id, state, reference, shipped } of holdfast.client.listHolds(item)) {
    const isLive = (state === "held" || state === "sold") && !shipped;
    if (isLive && reference === REFERENCE && !claimed.has(id))
      await endHold((call) => call(holdfast.client), id);
  }
}
