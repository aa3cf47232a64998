// The page of one item.
import { ReadError, itemPath, read } from "./api.js";
import { byId, el, show, verbatim } from "./dom.js";
import { adjustmentsCard, factCards } from "./facts.js";
import { MovementList } from "./movements.js";
import { Pace } from "./pace.js";
import { delayNotice, readDelayingParts } from "./parts.js";
import { hasRegionsOrBuckets, readSpread, spreadCard } from "./regions.js";
import { SeatMap } from "./seats.js";
import { outlook, showTotals, soldShare, stateBadge, stockBar, unitsLeft } from "./stock.js";

/** These reads work without a quorum, like those of the catalogue. */
const LOCAL = { consistency: "local" };
const ADJUSTMENTS_SHOWN = 10;

/** An item's page, for as long as it is open. */
export class ItemView {
  /** @type {import("./facts.js").Units | undefined} */
  #units;
  /** @type {number | undefined} */
  #lastMinute;
  #pace = new Pace();
  /** @type {SeatMap | undefined} */
  #map;
  /**
   * The parts that change only with `version`.
   * @type {{version: string, definition: import("./facts.js").Definition,
   *   adjustments: import("./facts.js").Adjustment[],
   *   draw?: import("./facts.js").Draw} | undefined}
   */
  #record;
  #isClosed = false;

  /** @param {string} item @param {import("./pause.js").PauseButton} button */
  constructor(item, button) {
    this.item = item;
    this.button = button;
    this.movements = new MovementList(item);
    show("item-name", verbatim(item));
    this.#clear("Loading…");
  }

  close() {
    this.#isClosed = true;
    this.#map?.close();
    this.movements.close();
    this.button.reset();
  }

  /** @param {number} lastMinute The units sold, from the history. */
  showRate(lastMinute) {
    this.#lastMinute = lastMinute;
    if (this.#units) showTotals(this.#units, lastMinute, this.item);
  }

  /** @param {string} note */
  #clear(note) {
    show("item-state", note);
    ["item-bar", "delays", "totals", "spread", "details"].forEach((id) => show(id));
    byId("hall").hidden = byId("movements").hidden = true;
    this.button.reset();
  }

  /** @returns {Promise<ReadError | undefined>} */
  async poll() {
    const failure = await this.#readAndShow();
    if (this.#isClosed) return undefined;
    const isMissing = failure?.status === 400 || failure?.status === 404;
    byId("figures").hidden = isMissing;
    if (!isMissing) return failure;
    this.#map?.close();
    this.#record = this.#map = this.#units = undefined;
    this.#clear("There is no such item. It may have been deleted, or belong to another tenant.");
    return undefined;
  }

  /** @returns {Promise<ReadError | undefined>} */
  async #readAndShow() {
    /** @type {{items: import("./stock.js").Stock[]} | ReadError} */
    const page = await read("v1/stock", { item: this.item });
    if (page instanceof ReadError) return page;
    const [stock] = page.items;
    if (!stock) return new ReadError(404, "");
    const version = `${stock.revision} ${stock.state} ${stock.mark === 0}`;
    const record = this.#record?.version === version ? this.#record : await this.#read(version);
    if (record instanceof ReadError) return record;
    const { definition, draw, adjustments } = this.#record = record;
    const [spread, delayingParts] = await Promise.all([
      hasRegionsOrBuckets(definition) && readSpread(this.item),
      readDelayingParts(stock, definition),
    ]);
    if (spread instanceof ReadError) return spread;
    if (delayingParts instanceof ReadError) return delayingParts;
    if (this.#isClosed) return undefined;
    const { sold, held } = stock;
    this.#pace.add({ at: Date.now(), sold, held });
    const hasClosedPart = delayingParts.some(({ state }) => state === "closed");
    const next = hasClosedPart ? "" : outlook(stock, this.#pace, " · ") ?? "";
    show("item-state", stateBadge(stock), el("span.quiet", soldShare(stock), next));
    show("item-bar", ...stockBar(stock));
    show("delays", ...delayingParts.map(delayNotice));
    show("scope", "This item");
    this.#units = { sold, held, available: unitsLeft(stock) };
    showTotals(this.#units, this.#lastMinute, this.item);
    show("spread", ...(spread ? [spreadCard(spread, definition)] : []));
    show("details", ...factCards(stock, definition, draw), adjustmentsCard(adjustments));
    this.button.offer(definition, delayingParts.length > 0);
    this.movements.follow(stock, definition);
    byId("hall").hidden = !stock.named_units;
    if (!stock.named_units) return undefined;
    this.#map ??= new SeatMap(this.item);
    return this.#map.poll(stock.revision ?? 0);
  }

  /** @param {string} version */
  async #read(version) {
    /**
     * @type {[import("./facts.js").Definition | ReadError,
     *   {adjustments: import("./facts.js").Adjustment[]} | ReadError]}
     */
    const [definition, list] = await Promise.all([
      read(itemPath(this.item), LOCAL),
      read(itemPath(this.item, "/adjustments"), { ...LOCAL, limit: String(ADJUSTMENTS_SHOWN) }),
    ]);
    if (definition instanceof ReadError) return definition;
    if (list instanceof ReadError) return list;
    /** @type {import("./facts.js").Draw | ReadError | undefined} */
    const draw = definition.draw && await read(itemPath(this.item, "/draw"), LOCAL);
    if (draw instanceof ReadError) return draw;
    return { version, definition, adjustments: list.adjustments, draw };
  }
}
