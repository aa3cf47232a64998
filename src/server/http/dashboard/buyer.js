// The buyer view: finds holds and orders, as their leaders have them.
import { ReadError, read } from "./api.js";
import { byId, plural } from "./dom.js";
import { SearchView, isHoldId, readHold, typed } from "./search.js";

/**
 * @typedef {import("./hold.js").Hold} Hold
 * @typedef {import("./search.js").Findings} Findings
 */

/** A search ends after this many holds, and says so. */
const HOLDS_MAX = 1000;
const FORGOTTEN = "Ended holds are forgotten, and so are old sales unless the history keeps them.";

/** @type {Record<string, string>} */
const RECEIPTS = {
  "in-flight": "The request with this key is being decided. Search again in a moment.",
  voided: "The shop gave this key up. It made no hold and never will.",
};

export class BuyerView extends SearchView {
  constructor() {
    super("buyer", "who", findHolds);
    byId("by-key").onsubmit = (event) => {
      event.preventDefault();
      void this.search(findByKey);
    };
  }
}

/** @type {import("./search.js").Finder} */
async function findHolds(subject, isWanted) {
  const isId = isHoldId(subject);
  if (isId) {
    const hold = await readHold(subject);
    if (!(hold instanceof ReadError)) return { holds: [hold], remark: "One hold has this id." };
    if (hold.status !== 404) return hold;
  }
  /** @type {Hold[]} */
  const holds = [];
  let cursor = "";
  // A page may be empty although more follow.
  do {
    /** @type {{holds: Hold[], next_cursor?: string} | ReadError} */
    const page = await read("v1/holds", { buyer: subject, cursor, limit: "250" });
    if (page instanceof ReadError) return page;
    holds.push(...page.holds);
    cursor = page.next_cursor ?? "";
  } while (cursor && holds.length < HOLDS_MAX && isWanted());
  holds.sort((a, b) => Date.parse(b.placed_at) - Date.parse(a.placed_at));
  const ids = new Set(holds.map(({ id }) => id));
  const whole = holds.filter(({ cart }) => !cart || !ids.has(cart));
  const none = isId ? "No hold has this id." : "No hold of this buyer is known, for any item. "
    + "Upper and lower case differ.";
  const remark = cursor
    ? `This list is incomplete: it ends after ${plural(holds.length, "hold")}, by item name.`
    : `${plural(whole.length, "hold")} over all items, the newest first.`;
  return { holds: whole, remark: holds.length ? remark : `${none} ${FORGOTTEN}` };
}

/** @returns {Promise<Findings | ReadError>} */
async function findByKey() {
  const [item, buyer, key, region] = ["key-item", "key-buyer", "key", "region"].map(typed);
  if (!item && !buyer) return { holds: [], remark: "Enter the item, or the buyer of an order." };
  const scope = { item, buyer, region, order: item ? "" : "true" };
  /** @type {{state: string, hold?: Hold} | ReadError} */
  const receipt = await read(`v1/receipts/${encodeURIComponent(key)}`, scope);
  if (receipt instanceof ReadError) return receipt;
  if (receipt.hold) return { holds: [receipt.hold], remark: "This key made a hold." };
  return { holds: [], remark: RECEIPTS[receipt.state] ?? "No hold is known for this key. A key is "
    + "found only together with the item, the buyer and the region that its request named." };
}
