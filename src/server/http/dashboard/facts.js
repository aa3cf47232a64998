// The cards on an item's page: shelf, waiting list, draw, parts, rules and adjustments.
import { clock, count, duration, el, factList, linkTo, plural, table, verbatim } from "./dom.js";
import { admittedShare, shortfall } from "./stock.js";

/**
 * @typedef {import("./stock.js").Stock} Stock
 * @typedef {{item: string, revision: number, state: string, paused_reason?: string,
 *   created_at: string, limit_per_buyer?: number, hold: {ttl_ms: number, max_extends: number},
 *   sale?: {opens_at?: string, closes_at?: string}, metadata: Record<string, string>,
 *   regions: Record<string, {quota: number, floor?: number}>, layout: {buckets: unknown[]},
 *   collapsed?: boolean, limit_period_ms?: number, limit_per_region?: boolean,
 *   waiting?: {max?: number, longest_ms?: number}, draw?: {source: string}, ships?: boolean,
 *   sold_retention_ms?: number, includes?: {item: string, quantity: number}[]}} Definition
 * @typedef {{source: string, commitment: string, value?: string, key?: string}} Draw
 * @typedef {{sold: number, held: number, available: number}} Units
 * @typedef {{at: string, reason: string, region?: string, delta?: number, set_total?: number,
 *   on_hand?: number, allowance?: number}} Adjustment
 */

/** @param {string} title @param {...HTMLElement} content */
export const card = (title, ...content) => el("div.card", el("h2", title), ...content);

/** @param {number | undefined} value */
export const optional = (value) => value !== undefined && count(value);

/** @param {Stock} stock @param {Definition} definition @param {Draw | undefined} draw */
export function factCards(stock, definition, draw) {
  const { waiting, includes } = definition;
  return [
    stock.on_hand === undefined && !stock.short ? [] : shelfCard(stock),
    waiting || stock.waiting ? card("Waiting list", factList([
      ["Holds that wait", count(stock.waiting_holds ?? 0)],
      ["Units that they ask for", count(stock.waiting ?? 0)],
      ["Places in the list", optional(waiting?.max)],
      ["Longest wait", !!waiting?.longest_ms && duration(waiting.longest_ms)],
    ])) : [],
    draw ? card("Draw", factList([
      ["Buyers admitted", admittedShare(stock.mark ?? 0)],
      ["Source", verbatim(draw.source)],
      ["Value", draw.value ? verbatim(draw.value) : "not drawn yet"],
      ["Commitment", el("code", draw.commitment)],
      ["Key", draw.key ? el("code", draw.key) : "secret until the sale ends"],
    ])) : [],
    includes?.length ? card("Each unit includes", table(["Item", "#Units"], includes.map(
      ({ item, quantity }) => [linkTo("item", item), count(quantity)]))) : [],
    rulesCard(stock, definition),
  ].flat();
}

/** @param {Stock} stock */
function shelfCard(stock) {
  const { on_hand, sold, shipped = 0, allowance = 0 } = stock;
  const { preordered, deficit } = shortfall(stock);
  const lack = el("p.notice.bad", `The shelf lacks ${plural(deficit, "promised unit")}`
    + `${preordered ? " beyond the allowance" : ""}.`);
  return card("Shelf", factList([
    ["On hand", optional(on_hand)],
    ["Sold, not shipped", count(sold - shipped)],
    ["Shipped", count(shipped)],
    [allowance < 0 ? "Safety stock" : "Allowance", count(Math.abs(allowance))],
    ["Pre-ordered", allowance > 0 && count(preordered)],
    ["Deficit", count(deficit)],
  ]), ...(deficit ? [lack] : []));
}

/** @param {Stock} stock @param {Definition} definition */
function rulesCard({ on_request, on_hand, shipped }, definition) {
  const { hold, limit_per_buyer, sale, created_at, metadata, sold_retention_ms } = definition;
  const period_ms = limit_per_buyer && definition.limit_period_ms;
  const notes = Object.entries(metadata).map(([name, value]) =>
    /** @type {[string, Node]} */ ([name, verbatim(value)]));
  return card("Rules", factList([
    ["A single hold lasts", duration(hold.ttl_ms)],
    ["Its extensions", count(hold.max_extends)],
    ["Limit for each buyer", limit_per_buyer ? plural(limit_per_buyer, "unit") : "none"],
    ["The limit counts", !!limit_per_buyer && !!definition.limit_per_region && "in each region"],
    ["A sale counts for", !!period_ms && duration(period_ms)],
    ["Sale opens", sale?.opens_at && clock(sale.opens_at)],
    ["Sale closes", sale?.closes_at && clock(sale.closes_at)],
    ["Sales are kept at least", !!sold_retention_ms && duration(sold_retention_ms)],
    ["Shipping", definition.ships === false && "not needed"],
    ["Available only on request", optional(on_request)],
    ["Shipped", on_hand === undefined && !!shipped && count(shipped)],
    ["Created", clock(created_at)],
    ...notes,
  ]));
}

/** @param {Adjustment[]} adjustments */
export function adjustmentsCard(adjustments) {
  const rows = adjustments.map(({ at, reason, region, delta, set_total, on_hand, allowance }) => {
    const facts = Object.entries({ counted: on_hand, allowance, "total set to": set_total })
      .flatMap(([name, value]) => value === undefined ? [] : `${name} ${count(value)}`);
    const change = delta?.toLocaleString([], { signDisplay: "exceptZero" });
    return [clock(at), reason && verbatim(reason), region && verbatim(region), facts.join(", "),
      change && el("b", change)];
  });
  return card("Recent adjustments", rows.length
    ? table(["Time", "Reason", "Region", "Report", "#Change"], rows) : el("p.empty", "None."));
}
