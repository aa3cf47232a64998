// The card of an item's regions and buckets. "Available" is what a region's buyers can get, as in
// `holdfast item stock --region`. "Free" is what lies in its own buckets, as in `item regions`.
import { ReadError, itemPath, read } from "./api.js";
import { count, el, plural, table, verbatim } from "./dom.js";
import { card, optional } from "./facts.js";
import { stateBadge } from "./stock.js";

/**
 * @typedef {import("./facts.js").Units & {id: number, shard: number, region: string,
 *   in_transit_out: number}} Bucket
 * @typedef {{regions: Record<string, import("./facts.js").Units>, buckets: Bucket[],
 *   in_transit: number}} BucketReport
 * @typedef {BucketReport & {forBuyers: Map<string, import("./stock.js").Stock>}} Spread
 *   `forBuyers` has the item's stock for a buyer of each region.
 */

/** @param {import("./facts.js").Definition} definition */
export const hasRegionsOrBuckets = ({ layout, regions }) =>
  layout.buckets.length > 1 || Object.keys(regions).some((name) => name !== "default");

/** @param {string} item @returns {Promise<Spread | ReadError>} */
export async function readSpread(item) {
  const path = itemPath(item, "/availability");
  /** @type {(BucketReport & import("./stock.js").Stock) | ReadError} */
  const report = await read(path, { detail: "buckets" });
  if (report instanceof ReadError) return report;
  const names = Object.keys(report.regions);
  /** @type {(import("./stock.js").Stock | ReadError)[]} */
  const stocks = names.length === 1
    ? [report] : await Promise.all(names.map((region) => read(path, { region })));
  const forBuyers = new Map();
  for (const [at, stock] of stocks.entries()) {
    if (stock instanceof ReadError) return stock;
    forBuyers.set(names[at], stock);
  }
  return { ...report, forBuyers };
}

/** @param {Spread} spread @param {import("./facts.js").Definition} definition */
export function spreadCard(spread, definition) {
  if (definition.collapsed) return collapsedCard(spread, definition);
  const rows = Object.entries(spread.regions).flatMap(([name, units]) => {
    const own = spread.buckets.filter(({ region }) => region === name);
    const { quota = 0, floor = 0 } = definition.regions[name] ?? {};
    const unfilled = floor - units.sold - units.held - units.available;
    const plan = [count(quota), optional(floor || undefined),
      unfilled > 0 && el("b", count(unfilled))];
    const [first] = own;
    const stock = own.length === 1
      ? [bucketName(first), ...unitCells(first, definition)]
      : ["all", ...unitCells(units, definition)];
    const total = [...regionCells(name, spread), ...stock, ...plan];
    const parts = own.map((bucket) =>
      ["", "", "", bucketName(bucket), ...unitCells(bucket, definition)]);
    return own.length === 1 ? [total] : [total, ...parts];
  });
  const heads = [...REGION_HEADS, "Bucket", ...UNIT_HEADS, "#Quota", "#Floor", "#Floor unfilled"];
  return card("Regions and buckets", table(heads, rows));
}

/**
 * Has no sums by region, because bucket 0 sells for all regions.
 * @param {Spread} spread @param {import("./facts.js").Definition} definition
 */
function collapsedCard(spread, definition) {
  const { buckets, regions, in_transit } = spread;
  const away = buckets.reduce((sum, { id, available }) => sum + (id ? available : 0), in_transit);
  const note = away ? `On the way home: ${plural(away, "free unit")}.` : "All free stock is home.";
  const rows = buckets.map((bucket) => [bucketName(bucket), bucket.id ? "dormant" : el("b", "home"),
    ...unitCells(bucket, definition)]);
  const names = Object.keys(regions);
  const regionTable = names.some((name) => name !== "default")
    ? [table(REGION_HEADS, names.map((name) => regionCells(name, spread)))] : [];
  return card("Collapsed to one bucket", el("p", `Bucket 0 takes all new holds. ${note}`),
    ...regionTable, table(["Bucket", "State", ...UNIT_HEADS], rows));
}

const REGION_HEADS = ["Region", "State", "#Available"];

/** @param {string} name @param {Spread} spread @returns {import("./dom.js").Cell[]} */
function regionCells(name, { forBuyers }) {
  const stock = forBuyers.get(name);
  return [el("b", verbatim(name)), stock && stateBadge(stock), optional(stock?.available)];
}

/** @param {Bucket} bucket */
const bucketName = ({ id, shard }) => `${id}, on shard ${shard}`;

const UNIT_HEADS = ["#Sold", "#Held", "#Free", "#Leaving"];

/**
 * Leaves out a bundle's free units: they are only a limit, and its parts have the goods.
 * @param {import("./facts.js").Units & {in_transit_out?: number}} units
 * @param {import("./facts.js").Definition} definition
 * @returns {import("./dom.js").Cell[]}
 */
function unitCells({ sold, held, available, in_transit_out }, { includes }) {
  const leaving = optional(in_transit_out || undefined);
  return [count(sold), count(held), !includes?.length && count(available), leaving];
}
