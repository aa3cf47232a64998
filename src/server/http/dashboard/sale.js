// The sale view: totals, the chart, and one bar for each item.
import { ReadError, read } from "./api.js";
import { CHART_MS, drawChart } from "./chart.js";
import { byId, clock, count, el, field, plural, show } from "./dom.js";
import { Pace } from "./pace.js";

/**
 * @typedef {{item: string, state: string, paused_reason?: string, total: number, sold: number,
 *   held: number, available: number, in_transit: number, mark?: number, waiting?: number}} Stock
 * @typedef {{items: Stock[], next_cursor?: string}} StockPage
 * @typedef {Stock & {left: number, pace: Pace}} Row
 */

const PAGE_SIZE = 20;
const DAY_MS = 86_400_000;
/** The mark at which a draw admits every buyer. */
const FULL_MARK = 2 ** 52;

/** @type {Record<string, string>} */
const SALE_STATES = {
  "sold-out": "Sold out",
  scheduled: "Not on sale yet",
  over: "Sale over",
  paused: "Paused",
  closed: "Closed",
};

export class SaleView {
  /** @type {Row[]} */
  #rows = [];
  /** @type {import("./chart.js").Point[]} */
  #points = [];
  /** @type {string[]} The cursors that led to the current page. */
  #cursors = [];
  #nextCursor = "";
  /** Counts changes of the selection, so that the response for an earlier one is ignored. */
  #selection = 0;

  /** @param {() => void} refresh Polls at once. */
  constructor(refresh) {
    /** @param {string[]} cursors */
    const select = (cursors) => {
      [this.#cursors, this.#nextCursor, this.#points, this.#rows] = [cursors, "", [], []];
      this.#selection += 1;
      refresh();
    };
    byId("prefix").oninput = () => {
      field("order").value = "name";
      select([]);
    };
    byId("order").onchange = () => {
      field("prefix").value = "";
      select([]);
    };
    byId("previous").onclick = () => this.#cursors.length && select(this.#cursors.slice(0, -1));
    byId("next").onclick = () => this.#nextCursor && select([...this.#cursors, this.#nextCursor]);
  }

  /**
   * Reads and shows the selected items.
   * @param {import("./chart.js").Outage[]} outages
   * @returns {Promise<ReadError | undefined>}
   */
  async poll(outages) {
    const [selection, order] = [this.#selection, field("order").value];
    const [prefix, cursor] = [field("prefix").value.trim(), this.#cursors.at(-1) ?? ""];
    const limit = String(PAGE_SIZE);
    /** @type {StockPage | ReadError} */
    let page = await read("v1/stock", { limit, order, prefix, cursor });
    if (page instanceof ReadError) return page;
    if (page.next_cursor && !prefix && byId("order").hidden) {
      // The first page of a large catalogue is unlikely to contain the sale.
      byId("order").hidden = false;
      field("order").value = "busy";
      return this.poll(outages);
    }
    if (order === "busy" && !page.items.length) {
      page = /** @type {StockPage | ReadError} */ (await read("v1/stock", { limit }));
      if (page instanceof ReadError) return page;
    }
    if (selection !== this.#selection) return undefined;
    if (order === "busy") page.items.sort((a, b) => b.sold - a.sold);
    this.#nextCursor = order === "busy" ? "" : page.next_cursor ?? "";
    this.#record(page.items, Date.now());
    this.#render(order === "name" && !prefix && !cursor && !page.next_cursor);
    drawChart(this.#points, outages, Date.now());
    return undefined;
  }

  /** @param {Stock[]} items @param {number} at */
  #record(items, at) {
    const paces = new Map(this.#rows.map((row) => [row.item, row.pace]));
    this.#rows = items.map((stock) => ({
      ...stock,
      left: stock.available + stock.in_transit,
      pace: paces.get(stock.item) ?? new Pace(),
    }));
    const rates = this.#rows.flatMap(({ pace, sold, held }) => pace.add({ at, sold, held }) ?? []);
    this.#points = this.#points.filter((point) => point.at > at - CHART_MS && point.at < at);
    if (rates.length) this.#points.push({ at, rate: rates.reduce((sum, rate) => sum + rate) });
  }

  /** @param {boolean} isEverything */
  #render(isEverything) {
    const rows = this.#rows;
    /** @param {string} term @param {string} label @param {(row: Row) => number} value */
    const total = (term, label, value) =>
      el("div", el(term, label), el("dd", count(rows.reduce((sum, row) => sum + value(row), 0))));
    show("scope", isEverything ? "All items" : `The ${plural(rows.length, "item")} below`);
    show("totals",
      total("dt.key.sold", "Sold", (row) => row.sold),
      total("dt", "Sold per minute", (row) => row.pace.perMinute()),
      total("dt.key.held", "Held for buyers", (row) => row.held),
      total("dt.key.available", "Available", (row) => row.left));
    const none = isEverything
      ? el("li", "No items yet. Try ", el("code", "holdfast item create ticket --total 100"))
      : el("li", "No item matches. Upper and lower case differ.");
    show("items", ...(rows.length ? rows.map(itemRow) : [none]));
    show("names", ...rows.map((row) => el("option", row.item)));
    byId("pager").hidden = !this.#nextCursor && !this.#cursors.length;
    // A disabled button would lose the keyboard's focus.
    byId("previous").setAttribute("aria-disabled", String(!this.#cursors.length));
    byId("next").setAttribute("aria-disabled", String(!this.#nextCursor));
  }
}

/** @param {Row} row */
function itemRow(row) {
  /** @param {number} units */
  const percent = (units) => units * 100 / (row.total || 1);
  const [sold, held] = [el("div.sold"), el("div.held")];
  sold.style.width = `${percent(row.sold)}%`;
  held.style.width = `${percent(row.held)}%`;
  const counts = Object.entries({ sold: row.sold, held: row.held, available: row.left })
    .map(([kind, units]) => el(`span.key.${kind}`, el("b", count(units)), ` ${kind}`));
  const share = `${Math.floor(percent(row.sold))}% of ${count(row.total)} sold`;
  const headline = SALE_STATES[row.state] ?? `${count(row.pace.perMinute())} a minute`;
  return el("li.item",
    el("div.name", el("h3", el("bdi", row.item)), el("p.quiet", share)),
    el("div", el("div.bar", sold, held), el("p.counts", ...counts, ...crowdBadges(row))),
    el("div.outlook", el("b", headline), el("p.quiet", outlook(row))));
}

/** Describes the item's draw and waiting list. @param {Row} row */
function crowdBadges({ mark, waiting, state }) {
  const badges = waiting ? [el("span.badge.warn", `${plural(waiting, "unit")} waited for`)] : [];
  if (mark === undefined) return badges;
  if (mark === 0) return [el("span.badge.warn", "The draw has no value yet"), ...badges];
  const share =
    (mark / FULL_MARK).toLocaleString([], { style: "percent", maximumSignificantDigits: 2 });
  const verb = state === "closed" || state === "over" ? "admitted" : "admits";
  return [el("span.badge.good", `Draw ${verb} ${share} of buyers`), ...badges];
}

/** @param {Row} row */
function outlook({ state, paused_reason, held, left, pace, mark, waiting }) {
  if (paused_reason === "invariant") return "Its books do not balance: run holdfast audit";
  if (state === "paused") return "By an operator";
  if (state === "sold-out" && waiting) return "Freed units go to the waiting list";
  if (state === "sold-out" && held) return `${plural(held, "held unit")} may come back`;
  if (state !== "on-sale") return "";
  if (mark === 0) return "Nobody can buy: run holdfast item draw --value";
  if (mark && mark < FULL_MARK) return "The draw admits more buyers every 5 s";
  const at = pace.soldOutAt(left);
  if (at === undefined) return pace.perMinute() ? "No sell-out forecast yet" : "On sale";
  if (at > Date.now() + DAY_MS) return "At this rate, stock lasts over a day";
  return `At this rate sold out at ${clock(at, "short")}`;
}
