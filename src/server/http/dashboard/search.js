// Runs and repeats a view's search for holds, and reads the lines and relatives on their cards.
import { ReadError, callsSent, read } from "./api.js";
import { byId, clock, el, field, show } from "./dom.js";
import { holdCard, withItsLines } from "./hold.js";
import { keptState } from "./place.js";

/**
 * @typedef {import("./hold.js").Hold} Hold
 * @typedef {{holds: Hold[], remark: string, pages?: Node[]}} Findings `pages` links to the
 *   list's other pages.
 * @typedef {(subject: string, options: import("./place.js").ViewOptions,
 *   isWanted: () => boolean) => Promise<Findings | ReadError>} Finder
 */

/** The newest carts whose lines are read at once. The others link to theirs. */
const CARTS_MAX = 25;
/** The same for successors, predecessors and the carts of lines. */
const RELATIVES_MAX = 25;
/** The least pause before a search is repeated. */
const REPEAT_MS = 2000;
/** A search of many calls pauses this long for each, to spare the tenant's rate limit. */
const REPEAT_MS_PER_CALL = 500;

/** The words of each view for a failed read. @type {Record<string, string>} */
const FAILURES = {
  orders: "The orders cannot be listed.",
  order: "The search failed, so the order may still exist.",
  held: "The held units cannot be listed.",
  ship: "The orders to ship cannot be listed.",
  buyer: "The search failed, so a hold may still exist.",
};

/** @param {string} id */
export const typed = (id) => field(id).value.trim();

/** @param {string} subject */
export const isHoldId = (subject) => /^hld_\w+$/.test(subject);

/** @param {string} id @returns {Promise<Hold | ReadError>} */
export const readHold = (id) => read(`v1/holds/${id}`);

/** The findings of a view whose field is still empty. @type {Findings} */
export const NOTHING_ASKED = { holds: [], remark: "" };

export class SearchView {
  /** Counts the searches, so that only the last one is shown. */
  #latest = 0;
  #subject = "";
  /** @type {import("./place.js").ViewOptions} */
  #options = {};
  /** The time of the next search. */
  #dueAt = Infinity;
  /** @type {number | undefined} The time at which the cards were read. */
  #readAt;

  /**
   * @param {string} view @param {Finder} find
   * @param {{standsStill?: boolean}} manner A list that stands still repeats only a failed search.
   */
  constructor(view, find, { standsStill = false } = {}) {
    this.view = view;
    this.find = find;
    this.standsStill = standsStill;
  }

  /**
   * Lets a form search.
   * @param {string} form Its id. @param {() => string} wanted Returns the address of its search.
   */
  searchOn(form, wanted) {
    byId(form).onsubmit = (event) => {
      event.preventDefault();
      const before = location.hash;
      location.hash = wanted();
      if (location.hash === before) this.#begin();
    };
  }

  /** @param {string} subject @param {import("./place.js").ViewOptions} options */
  open(subject, options) {
    // After Back, newer orders would have pushed the reader's card to another page.
    const isResumed = this.standsStill && this.#readAt && subject === this.#subject
      && keptState().scroll;
    this.#subject = subject;
    this.#options = options;
    if (!isResumed) this.#begin();
  }

  #begin() {
    this.#readAt = undefined;
    show(`${this.view}-finding`, "Searching…");
    show(`${this.view}-found`);
    this.#showPages([]);
    void this.#search();
  }

  close() {
    this.#latest += 1;
  }

  /** Repeats the search if it is due. */
  follow() {
    if (Date.now() >= this.#dueAt) void this.#search();
  }

  async #search() {
    const ticket = ++this.#latest;
    const isWanted = () => ticket === this.#latest;
    const callsBefore = callsSent;
    this.#dueAt = Infinity;
    const found = await this.#read(isWanted).catch((error) => new ReadError(500, String(error)));
    if (!isWanted()) return;
    if (found instanceof ReadError) this.#showFailure(found);
    else this.#showFindings(found);
    if (this.standsStill && !(found instanceof ReadError)) return;
    this.#dueAt = Date.now() + Math.max(REPEAT_MS, (callsSent - callsBefore) * REPEAT_MS_PER_CALL);
  }

  /** @param {() => boolean} isWanted @returns {Promise<Findings | ReadError>} */
  async #read(isWanted) {
    const found = await this.find(this.#subject, this.#options, isWanted);
    if (found instanceof ReadError) {
      return found.status === 404 ? { holds: [], remark: found.message } : found;
    }
    const holds = await withLines(found.holds);
    await addRelatives(holds);
    return { ...found, holds };
  }

  /** @param {Findings} findings */
  #showFindings({ holds, remark, pages = [] }) {
    this.#readAt = holds.length ? Date.now() : undefined;
    const time = el("span.quiet", `As of ${clock(Date.now())}`);
    time.setAttribute("aria-live", "off");
    show(`${this.view}-finding`, ...(remark ? [remark, " ", time] : []));
    show(`${this.view}-found`, ...holds.map(holdCard));
    this.#showPages(pages);
  }

  /** Only lists have pages. @param {Node[]} links */
  #showPages(links) {
    const id = `${this.view}-pages`;
    if (byId(id)) show(id, ...links);
  }

  /**
   * Keeps the cards, so that a short outage does not lose the reader's place.
   * @param {ReadError} failure
   */
  #showFailure({ message }) {
    const age = this.#readAt ? ` The list below is as of ${clock(this.#readAt)}.` : "";
    const notice = el("span.notice.bad", el("b", FAILURES[this.view]), ` ${message}${age}`);
    show(`${this.view}-finding`, notice);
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
