// Finds and names the parts that keep a bundle from selling.
import { ReadError, read } from "./api.js";
import { el, linkTo } from "./dom.js";

/** The names in one request. So many of the longest fit the 8 KiB that proxies allow a URL. */
const NAMES_AT_ONCE = 20;
/** @type {Record<string, string>} The states of a part that stop its bundle. */
const PART_DELAYS = { paused: "is paused", scheduled: "is not on sale yet", closed: "is closed" };
/** The states that a bundle can have for such a cause. A closed part makes it `sold-out`. */
const DELAYED_STATES = ["paused", "scheduled", "sold-out"];

/**
 * Reads the parts of a bundle that are paused, closed or not on sale yet.
 * @param {import("./stock.js").Stock} stock @param {import("./facts.js").Definition} definition
 * @returns {Promise<import("./stock.js").Stock[] | ReadError>}
 */
export async function readDelayingParts({ state }, { includes = [] }) {
  const names = DELAYED_STATES.includes(state) ? includes.map(({ item }) => item) : [];
  const delaying = [];
  while (names.length) {
    /** @type {{items: import("./stock.js").Stock[]} | ReadError} */
    const page = await read("v1/stock", { item: names.splice(0, NAMES_AT_ONCE) });
    if (page instanceof ReadError) return page;
    delaying.push(...page.items.filter((part) => part.state in PART_DELAYS));
  }
  return delaying;
}

/** @param {import("./stock.js").Stock} part */
export function delayNotice({ item, state, paused_reason }) {
  const remedy = paused_reason === "invariant"
    ? " The part’s counters do not balance: run holdfast audit." : "";
  return el("p.notice.warn", "This bundle cannot sell while its part ", linkTo("item", item),
    ` ${PART_DELAYS[state]}.${remedy}`);
}
