// Shows an item's stock, in the catalogue and on the item's own page.
import { badge, clock, count, el, linkTo, plural, showTiles, tile } from "./dom.js";

/**
 * @typedef {{item: string, state: string, paused_reason?: string, total: number, sold: number,
 *   held: number, available: number, in_transit: number, earmarked: number, revision?: number,
 *   mark?: number, waiting?: number, waiting_holds?: number, named_units?: boolean,
 *   on_request?: number, limited_by?: string, shipped?: number, on_hand?: number,
 *   allowance?: number, short?: number}} Stock
 * @typedef {import("./pace.js").Pace} Pace
 */

const DAY_MS = 86_400_000;
/** The mark at which a draw admits every buyer. */
const FULL_MARK = 2 ** 52;

/**
 * The states in which an item does not sell, whatever the state of the cluster.
 * @type {Record<string, ["warn" | "plain", string]>}
 */
const SALE_STATES = {
  "sold-out": ["plain", "Sold out"],
  scheduled: ["plain", "Not on sale yet"],
  over: ["plain", "Sale over"],
  paused: ["warn", "Paused"],
  closed: ["plain", "Closed"],
};

/**
 * Counts units in transit between buckets as available, unless a bundle's parts lack them.
 * @param {Stock} stock
 */
export function unitsLeft({ state, available, in_transit, limited_by }) {
  return limited_by || state === "sold-out" ? available : available + in_transit;
}

/**
 * Splits `short` into the units that the allowance permits, and the rest.
 * @param {Stock} stock
 */
export function shortfall({ short = 0, allowance = 0 }) {
  const preordered = Math.min(short, Math.max(0, allowance));
  return { preordered, deficit: short - preordered };
}

/** Returns the badge of an open item during an interruption. The banner decides which shows. */
export const interruptionBadge = () => el("span.if-interrupted",
  el("span.badge.bad.if-all-paused", "Cannot sell now"),
  el("span.badge.warn.if-uncertain", "May not be selling"));

/** @param {Stock} stock */
export function stateBadge({ state }) {
  if (state !== "on-sale") return badge(...SALE_STATES[state] ?? ["plain", state]);
  return el("span", el("span.badge.good.if-selling", "On sale"), interruptionBadge());
}

/** @param {number} mark */
export const admittedShare = (mark) =>
  (mark / FULL_MARK).toLocaleString([], { style: "percent", maximumSignificantDigits: 2 });

/** @param {Stock} stock */
export const soldShare = ({ sold, total }) =>
  `${Math.floor(sold * 100 / (total || 1))}% of ${count(total)} sold`;

/**
 * @param {{sold: number, held: number, available: number}} units
 * @param {number | undefined} lastMinute A count, never a projection.
 * @param {string} [item] Absent for the sums over all items.
 */
export function showTotals({ sold, held, available }, lastMinute, item) {
  const label = "Held for buyers";
  const heldLink = item ? linkTo("held", item, label) : linkTo("orders", "held", label);
  showTiles("totals",
    tile("dt.key.sold", "Sold", count(sold)),
    tile("dt", "Sold, last minute", lastMinute === undefined ? "–" : count(lastMinute)),
    tile("dt.key.held", heldLink, count(held)),
    tile("dt.key.available", "Available", count(available)));
}

/** Returns the bar of an item's units, and its legend. @param {Stock} stock */
export function stockBar(stock) {
  const { sold, held, total, named_units, limited_by, on_hand } = stock;
  const available = unitsLeft(stock);
  const blocked = Math.max(0, total - sold - held - available);
  const units = Object.entries({ sold, held, available, ...(blocked ? { blocked } : {}) });
  const parts = units.map(([kind, value]) => {
    const part = el(`div.${kind}`);
    part.style.width = `${value * 100 / (total || 1)}%`;
    return part;
  });
  const cause = named_units ? "blocked" : on_hand === undefined ? "set aside" : "not on the shelf";
  const reason = limited_by ? ["lack ", linkTo("item", limited_by)] : [cause];
  const legend = units.map(([kind, value]) =>
    el(`span.key.${kind}`, el("b", count(value)), " ", ...(kind === "blocked" ? reason : [kind])));
  return [el("div.bar", ...parts), el("p.counts", ...legend, ...stockBadges(stock))];
}

/** Describes the item's shortfall, draw and waiting list. @param {Stock} stock */
function stockBadges(stock) {
  const [{ mark, waiting, state }, { preordered, deficit }] = [stock, shortfall(stock)];
  const verb = state === "closed" || state === "over" ? "admitted" : "admits";
  return [
    preordered ? badge("plain", `${count(preordered)} pre-ordered`) : [],
    deficit ? badge("bad", `Deficit of ${count(deficit)}`) : [],
    mark === 0 ? badge("warn", "The draw has no value yet") : [],
    mark ? badge("good", `Draw ${verb} ${admittedShare(mark)} of buyers`) : [],
    waiting ? badge("warn", `${plural(waiting, "unit")} waited for`) : [],
  ].flat();
}

/**
 * Says what happens next, if that is known. An interruption hides the outlook of an open item.
 * @param {Stock} stock @param {Pace} pace @param {string} [separator] Precedes the text.
 */
export function outlook(stock, pace, separator = "") {
  const text = outlookText(stock, pace);
  if (!text) return undefined;
  return el(stock.state === "on-sale" ? "span.if-selling" : "span", separator + text);
}

/** @param {Stock} stock @param {Pace} pace */
function outlookText(stock, pace) {
  const { state, paused_reason, held, mark, waiting } = stock;
  // A bundle also has these two states while one of its parts does.
  if (paused_reason === "invariant") return "Counters do not balance: run holdfast audit";
  if (state === "paused") return "No new holds until the pause ends";
  if (state === "sold-out" && waiting) return "Freed units go to the waiting list";
  if (state === "sold-out" && held) return `${plural(held, "held unit")} may come back`;
  if (state !== "on-sale") return "";
  if (mark === 0) return "Nobody can buy: run holdfast item draw --value";
  if (mark && mark < FULL_MARK) return "The draw admits more buyers every 5 s";
  const at = pace.soldOutAt(unitsLeft(stock));
  if (at === undefined) return "";
  if (at > Date.now() + DAY_MS) return "At this rate, stock lasts over a day";
  return `At this rate sold out at ${clock(at, "short")}`;
}
