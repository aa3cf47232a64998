// The movements on an item's page. The list has its own failures, so that the figures stay live.
import { ReadError, itemPath, read } from "./api.js";
import { byId, clock, count, el, linkTo, show, table, verbatim } from "./dom.js";
import { keepState, keptState } from "./place.js";

/**
 * @typedef {{at: string, cause: string, detail?: string, units?: number, reason?: string,
 *   after_shipment?: boolean, hold?: string, buyer?: string, reference?: string,
 *   region: string, bucket: number, on_hand?: number, available?: number, held?: number,
 *   sold?: number}} Movement
 * @typedef {{movements: Movement[], next_cursor?: string, since?: string,
 *   complete?: boolean}} MovementPage
 */

const MOVEMENTS_SHOWN = 15;
/** The most requests for one page. Each may read 16 MiB of events, and find nothing. */
const SCANS_MAX = 8;
/** The least time between two automatic reads. */
const REREAD_MS = 3000;
/** An exchange may leave the figures as they were, so the list is also read this often. */
const UNCHANGED_REREAD_MS = 60_000;

/** @type {Record<string, string>} By `detail` or `cause`. */
const CAUSE_LABELS = {
  sale: "Sale", shipment: "Shipment", return: "Return", "write-off": "Write-off",
  delta: "Adjustment", count: "Count", allowance: "Allowance", link: "Linked cluster",
  created: "Created", transfer: "Transfer", seats: "Seats added, blocked or unblocked",
  forgotten: "Old sales counted as shipped", move: "Move", other: "Other change",
};

export class MovementList {
  /** The cursors of the pages up to the one that is shown. */
  #cursors = keptState().movementCursors ?? [""];
  #older = "";
  #lastRead = { figures: "", at: 0 };
  #isReading = false;
  #isSpread = false;
  #isBundle = false;
  #isClosed = false;

  /** @param {string} item */
  constructor(item) {
    this.item = item;
    this.#show([], "Loading…");
    byId("newer").onclick = () => this.#cursors[1] && this.#turn(this.#cursors.slice(0, -1));
    byId("older").onclick = () => this.#older && this.#turn([...this.#cursors, this.#older]);
  }

  close() {
    this.#isClosed = true;
  }

  /**
   * Keeps the newest page current. An older page stands still once it is read.
   * @param {import("./stock.js").Stock} stock
   * @param {import("./facts.js").Definition} definition
   */
  follow({ revision, sold, shipped }, { layout, includes }) {
    byId("movements").hidden = false;
    this.#isSpread = layout.buckets.length > 1;
    this.#isBundle = Boolean(includes?.length);
    const [figures, at] = [`${revision} ${sold} ${shipped}`, Date.now()];
    const pause = figures === this.#lastRead.figures ? UNCHANGED_REREAD_MS : REREAD_MS;
    const standsStill = this.#cursors[1] && this.#lastRead.figures;
    if (standsStill || this.#isReading || at < this.#lastRead.at + pause) return;
    this.#lastRead = { figures, at };
    void this.#open(this.#cursors);
  }

  /** @param {string[]} cursors */
  #turn(cursors) {
    keepState({ movementCursors: cursors });
    void this.#open(cursors);
  }

  /** @param {string[]} cursors */
  async #open(cursors) {
    [this.#cursors, this.#isReading] = [cursors, true];
    if (cursors[1]) this.#older = "";
    const page = await readMovements(this.item, cursors[cursors.length - 1]);
    if (this.#isClosed || this.#cursors !== cursors) return;
    this.#isReading = false;
    this.#older = page instanceof ReadError ? "" : page.next_cursor ?? "";
    if (!(page instanceof ReadError)) return this.#show(page.movements, reachOf(page));
    if (page.status !== 403) this.#lastRead.figures = "";
    this.#show([], `The movements cannot be read. ${page.message}`);
  }

  /** @param {Movement[]} movements @param {string} note */
  #show(movements, note) {
    // A movement has the figures of its own bucket, without regard to other regions or to parts.
    const free = this.#isBundle ? "#Own limit left" : this.#isSpread ? "#Free" : "#Available";
    const heads =
      ["Time", "Cause", "Order or reason", "Bucket", "#Units", "#On hand", free, "#Held", "#Sold"];
    const rows = movements.map((movement) => movementCells(movement, this.#isSpread));
    show("moves", ...(rows.length ? [table(heads, rows)] : []));
    show("moves-note", note);
    byId("newer").hidden = byId("older").hidden = !this.#cursors[1] && !this.#older;
    byId("newer").setAttribute("aria-disabled", String(!this.#cursors[1]));
    byId("older").setAttribute("aria-disabled", String(!this.#older));
  }
}

/** @param {string} item @param {string} cursor @returns {Promise<MovementPage | ReadError>} */
async function readMovements(item, cursor) {
  /** @type {Movement[]} */
  const movements = [];
  for (let scans = 1; ; scans += 1) {
    const limit = String(MOVEMENTS_SHOWN - movements.length);
    /** @type {MovementPage | ReadError} */
    const page = await read(itemPath(item, "/movements"), { consistency: "local", limit, cursor });
    if (page instanceof ReadError) return page;
    if (!page.movements) return new ReadError(500, "The answer is not a list.");
    movements.push(...page.movements);
    cursor = page.next_cursor ?? "";
    const isFull = movements.length >= MOVEMENTS_SHOWN || scans === SCANS_MAX;
    if (!cursor || isFull) return { ...page, movements };
  }
}

/** Says where a page ends. @param {MovementPage} page */
function reachOf({ movements, since, complete }) {
  if (complete) return "The list reaches back to the item's creation.";
  if (since) return `This node lacks events from before ${clock(since)}.`;
  return movements.length < MOVEMENTS_SHOWN ? "Older events may have further movements." : "";
}

/** @param {Movement} movement @param {boolean} isSpread */
function movementCells(movement, isSpread) {
  const { at, cause, detail, units, reason, hold, buyer, reference, region, bucket } = movement;
  const label = movement.after_shipment ? "Parcel came back"
    : CAUSE_LABELS[detail ?? cause] ?? cause;
  const order = [buyer, reference].filter(Boolean).join(" · ");
  return [
    clock(at),
    label,
    hold ? linkTo("buyer", hold, verbatim(order || hold)) : reason && verbatim(reason),
    isSpread && el("span", `${bucket} in `, verbatim(region)),
    units !== undefined && el("b", units.toLocaleString([], { signDisplay: "exceptZero" })),
    ...[movement.on_hand, movement.available, movement.held, movement.sold]
      .map((figure) => figure !== undefined && count(figure)),
  ];
}
