// The buyer view: finds holds and explains their state.
import { ReadError, read } from "./api.js";
import { byId, clock, count, el, field, plural, show } from "./dom.js";

/**
 * @typedef {{id: string, item: string, state: string, quantity: number, sold: number,
 *   buyer?: string, reference?: string, placed_at: string, expires_at: string,
 *   ahead?: number, wait_ms?: number, offered_at?: string, line_count?: number}} Hold
 * @typedef {Promise<(Hold | string)[] | ReadError>} Findings Holds, and remarks about them.
 */

/** @type {Record<string, string>} */
const RECEIPTS = {
  "in-flight": "The request with this key is being decided. Search again in a moment.",
  voided: "The shop gave this key up. It made no hold and never will.",
};

/** @param {string} id */
const typed = (id) => field(id).value.trim();

/** Connects the two search forms. */
export function startBuyerView() {
  let latest = 0;
  for (const [form, search] of Object.entries({ "by-id": findById, "by-buyer": findInItem })) {
    byId(form).onsubmit = async (event) => {
      event.preventDefault();
      const ticket = ++latest;
      show("found", el("li", "Searching…"));
      const found = await search();
      if (ticket !== latest) return;
      const rows = (found instanceof ReadError ? [explainFailure(found)] : found)
        .map((one) => typeof one === "string" ? el("li", one) : holdRow(one));
      show("found", ...rows, el("li.quiet", `As of ${clock(Date.now())}`));
      byId("found").scrollIntoView({ block: "nearest" });
    };
  }
}

/** @param {ReadError} error */
function explainFailure({ status, message }) {
  return status === 404 ? message : `The search failed, so a hold may still exist. ${message}`;
}

/** @returns {Findings} */
async function findById() {
  if (!/^\w+$/.test(typed("hold"))) return ["A hold id is hld_ followed by letters and digits."];
  /** @type {Hold | ReadError} */
  const hold = await read(`v1/holds/${typed("hold")}`);
  return hold instanceof ReadError ? hold : [hold];
}

/** @returns {Findings} */
async function findInItem() {
  const [item, buyer, key, region] = ["item", "who", "key", "region"].map(typed);
  if (key) {
    /** @type {{state: string, hold?: Hold} | ReadError} */
    const receipt = await read(`v1/receipts/${encodeURIComponent(key)}`, { item, buyer, region });
    if (receipt instanceof ReadError) return receipt;
    return [receipt.hold ?? RECEIPTS[receipt.state] ?? "No hold is known for this key. A key is "
      + "found only together with the buyer and the region that its request named."];
  }
  if (!buyer) return ["Enter a buyer, a key, or both."];
  /** @type {{holds: Hold[], next_cursor?: string} | ReadError} */
  const page = await read("v1/holds", { item, buyer });
  if (page instanceof ReadError) return page;
  const holds = page.holds.sort((a, b) => b.placed_at.localeCompare(a.placed_at));
  if (page.next_cursor) return [`Only the first ${holds.length} holds are shown.`, ...holds];
  return holds.length ? holds : ["No hold of this buyer is known for this item."];
}

/** @param {Hold} hold */
function holdRow(hold) {
  const [units, deadline] = [plural(hold.quantity, "unit"), clock(hold.expires_at)];
  /** @type {Record<string, string>} */
  const sentences = {
    waiting: `Waiting: in the list for ${units} until ${deadline}, with `
      + `${plural(hold.ahead ?? 0, "hold")} ahead. Nothing is set aside yet.`,
    held: `Held: ${units} set aside until ${deadline}. The sale is not confirmed yet.`,
    sold: hold.sold === hold.quantity
      ? `Sold: the buyer has ${units}.`
      : `Sold: the buyer has ${count(hold.sold)} of ${units}. The rest went back to stock.`,
    released: `Released: the hold was given up, and ${units} went back to stock.`,
    expired: `Expired: no confirmation came by ${deadline}, so ${units} went back to stock.`,
    returned: "Returned: the sale was undone, and its units went back to stock.",
  };
  if (hold.wait_ms && !hold.offered_at) {
    sentences.released = "Released: the place in the waiting list was given up.";
    sentences.expired = `Expired: the wait ended at ${deadline} without units.`;
  }
  if (hold.line_count) {
    const lines = plural(hold.line_count, "further line");
    sentences.returned = `Sold as a cart with ${lines}. Only this item went back to stock; `
      + "each line stays sold until it is returned itself.";
  }
  const { item, buyer, reference, id } = hold;
  const facts = Object.entries({ item, buyer, reference, placed: clock(hold.placed_at), id })
    .flatMap(([name, value]) => value ? el("span", `${name} `, el("b", el("bdi", value))) : []);
  return el("li", el("h3", sentences[hold.state] ?? hold.state), el("p.counts", ...facts));
}
