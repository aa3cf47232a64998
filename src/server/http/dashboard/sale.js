// The sale view: totals over all items, and one page of the catalogue.
import { ReadError, read } from "./api.js";
import { address, byId, count, duration, el, field, linkTo, plural, show } from "./dom.js";
import { Pace } from "./pace.js";
import { replaceAddress } from "./place.js";
import { interruptionBadge, outlook, showTotals, soldShare } from "./stock.js";
import { stateBadge, stockBar } from "./stock.js";

/**
 * @typedef {{stock: import("./stock.js").Stock, sold_last_minute: number,
 *   sold_last_hour: number}} Listed
 * @typedef {{sold: number, held: number, available: number, sold_last_minute: number}} Sums
 * @typedef {{age_ms: number, matches: Record<string, number>, items: Listed[],
 *   totals: Sums & {items: Record<string, number>}, counted_twice?: Sums}} Catalog
 */

const PAGE_SIZE = 20;
/** The node lists no more items of a filter. */
const LISTED_MAX = 1000;
/** The most units of an item that is low, unless the reader sets another number. */
const LOW_DEFAULT = 5;
/** A count of the catalogue that is older is shown with its age. */
const COUNT_AGE_MS = 3000;

/** @type {Record<string, [string, string]>} Each filter's label, and its text if it is empty. */
const FILTERS = {
  all: ["All", "No item matches. Upper and lower case differ."],
  "sold-out": ["Sold out", "No item is sold out."],
  low: ["Low", "No item is low."],
  short: ["Short", "No item has promised more than its shelf has."],
  deficit: ["Deficit", "No item has promised more than its shelf and its allowance."],
  paused: ["Paused", "No item is paused."],
};

export class SaleView {
  #filter = "all";
  #offset = 0;
  #hasNext = false;
  /** @type {Record<string, number> | undefined} The items of each filter. */
  #matches;
  /** @type {Map<string, Pace>} The rows, in the order in which they are shown. */
  #paces = new Map();
  /** Counts changes of the selection, so that the response for an earlier one is ignored. */
  #selection = 0;
  /** The selection that the rows belong to. */
  #shown = 0;

  /** @param {() => void} refresh Polls at once. */
  constructor(refresh) {
    /** @param {number} offset */
    const select = (offset) => {
      [this.#offset, this.#hasNext] = [offset, false];
      this.#selection += 1;
      this.#writeAddress();
      refresh();
    };
    for (const id of ["prefix", "sorting", "low"]) byId(id).oninput = () => select(0);
    byId("low").onchange = () => (field("low").value = String(lowThreshold()));
    byId("previous").onclick = () => this.#offset && select(this.#offset - PAGE_SIZE);
    byId("next").onclick = () => this.#hasNext && select(this.#offset + PAGE_SIZE);
  }

  /** @param {string} subject The filter. @param {import("./place.js").ViewOptions} options */
  open(subject, { low, order, prefix = "", page }) {
    this.#filter = Object.hasOwn(FILTERS, subject) ? subject : "all";
    const offset = (Math.floor(Number(page)) - 1) * PAGE_SIZE;
    this.#offset = offset > 0 && offset < LISTED_MAX ? offset : 0;
    this.#selection += 1;
    field("low").value = low ?? String(LOW_DEFAULT);
    field("sorting").value = order === "name" ? "name" : "rate";
    field("prefix").value = prefix;
    byId("low-label").hidden = this.#filter !== "low";
    this.#showLinks();
  }

  close() {
    this.#selection += 1;
  }

  #writeAddress() {
    const page = this.#offset ? String(this.#offset / PAGE_SIZE + 1) : "";
    replaceAddress(address("sale", this.#filter, { ...saleOptions(), page }));
    this.#showLinks();
  }

  /** Shows the filters. They and the view's tab keep what the reader has entered. */
  #showLinks() {
    const matches = this.#matches;
    byId("to-sale").setAttribute("href", address("sale", "all", saleOptions()));
    if (!matches) return;
    show("filters", ...Object.entries(FILTERS).map(([filter, [label]]) => {
      const found = matches[filter.replace("-", "_")] ?? 0;
      const link = linkTo("sale", filter, `${label} `, saleOptions());
      link.append(el(filter === "deficit" && found ? "b.alarm" : "b", count(found)));
      link.id = `filter-${filter}`;
      link.setAttribute("aria-current", String(filter === this.#filter));
      return link;
    }));
  }

  /** @returns {Promise<ReadError | undefined>} */
  async poll() {
    const [selection, prefix] = [this.#selection, field("prefix").value.trim()];
    /** @type {Catalog | ReadError} */
    const catalog = await read("v1/catalog", {
      filter: this.#filter, order: field("sorting").value, low: String(lowThreshold()), prefix,
      limit: String(PAGE_SIZE), offset: String(this.#offset),
    });
    if (catalog instanceof ReadError) {
      const isBadPrefix = catalog.status === 400 && prefix;
      // The old rows would pass for those of the new filter.
      if (isBadPrefix || this.#shown !== selection) show("items", el("li.empty", catalog.message));
      return isBadPrefix ? undefined : catalog;
    }
    if (selection === this.#selection) {
      this.#showFigures(catalog);
      this.#showRows(catalog);
      this.#shown = selection;
    }
    return undefined;
  }

  /** @param {Catalog} catalog */
  #showFigures({ totals, counted_twice, matches, age_ms }) {
    const age = age_ms > COUNT_AGE_MS ? el("span.quiet", ` ${duration(age_ms)} ago`) : "";
    const all = totals.items.all;
    show("scope", all > 1 ? `All ${count(all)} items` : "All items", age);
    /** @param {keyof Sums} name */
    const once = (name) => Math.max(0, totals[name] - (counted_twice?.[name] ?? 0));
    showTotals({ sold: once("sold"), held: once("held"), available: once("available") },
      once("sold_last_minute"));
    this.#matches = matches;
    this.#showLinks();
    const found = matches[this.#filter.replace("-", "_")];
    const listed = Math.min(found, LISTED_MAX);
    if (this.#offset && this.#offset >= listed) {
      this.#offset = 0;
      this.#writeAddress();
    }
    const end = Math.min(this.#offset + PAGE_SIZE, listed);
    this.#hasNext = end < listed;
    byId("pager").hidden = found <= PAGE_SIZE;
    const hint = end < found && !this.#hasNext ? ". To see others, type the start of a name." : "";
    show("range", `${count(this.#offset + 1)} to ${count(end)} of ${plural(found, "item")}${hint}`);
    // A disabled button would lose the keyboard's focus.
    byId("previous").setAttribute("aria-disabled", String(!this.#offset));
    byId("next").setAttribute("aria-disabled", String(!this.#hasNext));
  }

  /** @param {Catalog} catalog */
  #showRows({ items, totals, matches }) {
    // A row must not move away from under the focus or from under a click.
    if (this.#shown === this.#selection && byId("items").querySelector("a:hover, a:focus")) {
      const before = [...this.#paces.keys()];
      /** @param {Listed} row */
      const place = (row) => before.indexOf(row.stock.item) + 1 || PAGE_SIZE + 1;
      items.sort((a, b) => place(a) - place(b));
    }
    const paces = items.map(({ stock: { item, sold, held } }) => {
      const pace = this.#paces.get(item) ?? new Pace();
      pace.add({ at: Date.now(), sold, held });
      return pace;
    });
    this.#paces = new Map(items.map(({ stock }, at) => [stock.item, paces[at]]));
    const none = totals.items.all
      ? el("li.empty", FILTERS[matches.all ? this.#filter : "all"][1])
      : el("li.empty", "No items yet. Try ", el("code", "holdfast item create ticket --total 100"));
    show("items", ...(items.length ? items.map((row, at) => itemRow(row, paces[at])) : [none]));
  }
}

const lowThreshold = () => field("low").validity.valid && field("low").valueAsNumber || LOW_DEFAULT;

/** Returns the fields that differ from their defaults, for an address. */
const saleOptions = () => ({
  low: lowThreshold() === LOW_DEFAULT ? "" : String(lowThreshold()),
  order: field("sorting").value === "name" ? "name" : "",
  prefix: field("prefix").value.trim(),
});

/** @param {Listed} row @param {Pace} pace */
function itemRow({ stock, sold_last_minute, sold_last_hour }, pace) {
  const [units, period] =
    sold_last_minute ? [sold_last_minute, "minute"] : [sold_last_hour, "hour"];
  const rate = el("p", el("b", count(units)), ` in the last ${period}`);
  const [isOnSale, next] = [stock.state === "on-sale", outlook(stock, pace)];
  const lines = isOnSale && units
    ? [el("p.if-interrupted", interruptionBadge()), rate] : [el("p", stateBadge(stock))];
  if (next) lines.push(el("p.quiet", next));
  else if (units && !isOnSale) lines.push(el("p.quiet", rate.textContent ?? ""));
  return el("li.item",
    el("div.name", el("h3", linkTo("item", stock.item)), el("p.quiet", soldShare(stock))),
    el("div", ...stockBar(stock)),
    el("div.outlook", ...lines));
}
