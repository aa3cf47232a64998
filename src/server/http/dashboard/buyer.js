// The buyer view: finds holds and orders, as their leaders have them.
import { ReadError, read } from "./api.js";
import { address, byId, field, plural } from "./dom.js";
import { NOTHING_ASKED, SearchView, isHoldId, readHold, typed } from "./search.js";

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

/** The fields of the search by key, each by its name in the address. */
const KEY_FIELDS = { key: "key", item: "key-item", buyer: "key-buyer", region: "region" };

export class BuyerView extends SearchView {
  constructor() {
    super("buyer", findHolds);
    this.searchOn("by-buyer", () => address("buyer", typed("who")));
    this.searchOn("by-key", () => {
      const options = Object.entries(KEY_FIELDS).map(([name, id]) => [name, typed(id)]);
      return address("buyer", "", Object.fromEntries(options));
    });
  }

  /** @param {string} subject @param {import("./place.js").ViewOptions} options */
  open(subject, options) {
    field("who").value = subject;
    for (const [name, id] of Object.entries(KEY_FIELDS)) field(id).value = options[name] ?? "";
    if (options.key) byId("key-search").setAttribute("open", "");
    super.open(subject, options);
  }
}

/** @type {import("./search.js").Finder} */
async function findHolds(subject, options, isWanted) {
  if (options.key) return findByKey(options);
  if (!subject) return NOTHING_ASKED;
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
  const found = `${plural(whole.length, "order")} or ${whole.length === 1 ? "hold" : "holds"}`;
  const remark = cursor
    ? `This list is incomplete: it ends after ${plural(holds.length, "hold")}, by item name.`
    : `${found} over all items, the newest first.`;
  return { holds: whole, remark: holds.length ? remark : `${none} ${FORGOTTEN}` };
}

/** @param {import("./place.js").ViewOptions} options @returns {Promise<Findings | ReadError>} */
async function findByKey({ key = "", item = "", buyer = "", region = "" }) {
  if (!item && !buyer) return { holds: [], remark: "Enter the item, or the buyer of an order." };
  const scope = { item, buyer, region, order: item ? "" : "true" };
  // A browser would resolve these two as folders. The node ignores quotes around a key.
  const inPath = key === "." || key === ".." ? `"${key}"` : key;
  /** @type {{state: string, hold?: Hold} | ReadError} */
  const receipt = await read(`v1/receipts/${encodeURIComponent(inPath)}`, scope);
  if (receipt instanceof ReadError) return receipt;
  if (receipt.hold) return { holds: [receipt.hold], remark: "This key made a hold." };
  return { holds: [], remark: RECEIPTS[receipt.state] ?? "No hold is known for this key. A key is "
    + "found only together with the item, the buyer and the region that its request named." };
}
