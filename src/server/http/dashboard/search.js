// Runs a view's search for holds, and reads the lines and relatives that their cards show.
import { ReadError, read } from "./api.js";
import { address, byId, clock, el, field, show } from "./dom.js";
import { holdCard, withItsLines } from "./hold.js";

/**
 * @typedef {import("./hold.js").Hold} Hold
 * @typedef {{holds: Hold[], remark: string}} Findings
 * @typedef {(subject: string, isWanted: () => boolean) => Promise<Findings | ReadError>} Finder
 */

/** The newest carts whose lines are read at once. The others link to theirs. */
const CARTS_MAX = 25;
/** The same for successors, predecessors and the carts of lines. */
const RELATIVES_MAX = 25;

/** The words of each view for a failed read. @type {Record<string, string>} */
const FAILURES = {
  orders: "The orders cannot be listed.",
  order: "The search failed, so the order may still exist.",
  ship: "The orders to ship cannot be listed.",
  buyer: "The search failed, so a hold may still exist.",
};

/** @param {string} id */
export const typed = (id) => field(id).value.trim();

/** @param {string} subject */
export const isHoldId = (subject) => /^hld_\w+$/.test(subject);

/** @param {string} id @returns {Promise<Hold | ReadError>} */
export const readHold = (id) => read(`v1/holds/${id}`);

export class SearchView {
  /** Counts the searches, so that only the last one is shown. */
  #latest = 0;

  /** @param {string} view @param {string} input The field's id. @param {Finder} find */
  constructor(view, input, find) {
    this.view = view;
    this.input = input;
    this.find = find;
    byId(`by-${view}`).onsubmit = (event) => {
      event.preventDefault();
      const before = location.hash;
      if (typed(input)) location.hash = address(view, typed(input));
      if (location.hash === before) this.open(typed(input));
    };
  }

  /** @param {string} subject */
  open(subject) {
    if (!subject && field(this.input).required) return;
    field(this.input).value = subject;
    void this.search((isWanted) => this.find(subject, isWanted));
  }

  /** @param {(isWanted: () => boolean) => Promise<Findings | ReadError>} find */
  async search(find) {
    const [ticket, status, list] = [++this.#latest, `${this.view}-finding`, `${this.view}-found`];
    const isWanted = () => ticket === this.#latest;
    show(status, "Searching…");
    show(list);
    const found = await find(isWanted);
    const holds = found instanceof ReadError ? [] : await withLines(found.holds);
    await addRelatives(holds);
    if (!isWanted()) return;
    if (found instanceof ReadError && found.status !== 404) {
      return show(status, el("span.notice.bad", el("b", FAILURES[this.view]), ` ${found.message}`));
    }
    show(status, found instanceof ReadError ? found.message : found.remark, " ",
      el("span.quiet", `As of ${clock(Date.now())}`));
    show(list, ...holds.map(holdCard));
  }
}

/** Lists and receipts omit a cart's lines. @param {Hold[]} holds */
function withLines(holds) {
  const carts = holds.filter((hold) => hold.line_count && !hold.lines).slice(0, CARTS_MAX);
  return Promise.all(holds.map(async (hold) => {
    const whole = carts.includes(hold) ? await readHold(hold.id) : hold;
    return whole instanceof ReadError ? hold : whole;
  }));
}

/** A relative may have another buyer or number. @param {Hold[]} holds */
function addRelatives(holds) {
  const all = holds.flatMap(withItsLines);
  const known = new Map(all.map((hold) => [hold.id, hold]));
  let reads = 0;
  /** @param {string | undefined} id */
  const find = async (id) => {
    if (!id) return undefined;
    const hold = known.get(id) ?? (reads++ < RELATIVES_MAX ? await readHold(id) : undefined);
    return hold instanceof ReadError ? undefined : hold;
  };
  return Promise.all(all.map(async (hold) => {
    const ids = [hold.replaced_by, hold.order ? hold.replaces : undefined, hold.cart];
    [hold.successor, hold.predecessor, hold.whole] = await Promise.all(ids.map(find));
  }));
}
