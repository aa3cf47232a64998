// The seat map: one canvas for each section, of which only the changed ones are drawn again.
import { ReadError, itemPath, read } from "./api.js";
import { byId, count, el, field, linkTo, show, verbatim } from "./dom.js";
import { keepState, keptState } from "./place.js";

/**
 * @typedef {{row?: string, numbers?: [number, number], step?: number,
 *   names?: (string | number)[]}} Row
 * @typedef {{section: string, rows: Row[]}} SectionPlan
 * @typedef {{revision: string, full: boolean, sections: Record<string, string>}} UnitMap
 * @typedef {{label: string, units: number[]}} SeatLine Each unit by its position in the section.
 */

/** A unit's state by its two bits. Each is also the name of a colour. */
const SEAT_STATES = ["available", "held", "sold", "blocked"];
/** The pixels of a seat in a hall of at most so many units. */
const SEAT_SIZES = [[200, 26], [1500, 17], [6000, 11], [200_000, 5], [Infinity, 2]];
/** The least pixels of a seat for round corners and the names of rows. */
const DETAILED_PX = 11;
/** A place in a line that has no seat. */
const AISLE = -1;

/** @param {Row} row */
const rowLength = ({ names, numbers = [0, 0], step = 1 }) =>
  names?.length ?? Math.abs(numbers[1] - numbers[0]) / step + 1;

/** Returns a unit's id, or "" for an aisle. @param {SectionPlan} plan @param {number} unit */
function seatId({ section, rows }, unit) {
  let offset = unit;
  for (const part of unit === AISLE ? [] : rows) {
    const { row, names, numbers: [first, last] = [0, 0], step = 1 } = part;
    if (offset < rowLength(part)) {
      const place = names?.[offset] ?? first + Math.sign(last - first) * offset * step;
      return row ? `${section}.${row}.${place}` : `${section}.${place}`;
    }
    offset -= rowLength(part);
  }
  return "";
}

/** Joins the parts of each row with aisles. @param {Row[]} rows @returns {SeatLine[]} */
function seatLines(rows) {
  /** @type {Map<string, number[]>} */
  const named = new Map();
  let unit = 0;
  for (const row of rows) {
    const units = named.get(row.row ?? "") ?? [];
    if (units.length) units.push(AISLE);
    for (const end = unit + rowLength(row); unit < end; unit += 1) units.push(unit);
    named.set(row.row ?? "", units);
  }
  return [...named].map(([label, units]) => ({ label, units }));
}

/** @param {SeatLine} line @param {number} columns @returns {SeatLine[]} */
const breakLine = ({ label, units }, columns) => Array.from(
  { length: Math.ceil(units.length / columns) },
  (_, at) => ({ label: at ? "" : label, units: units.slice(at * columns, (at + 1) * columns) }));

class SectionCanvas {
  #canvas = document.createElement("canvas");
  #counts = el("span.quiet");

  /** @param {SectionPlan} plan @param {number} size Of a seat. @param {number} width The most. */
  constructor(plan, size, width) {
    const lines = seatLines(plan.rows);
    const letters = Math.min(6, Math.max(...lines.map(({ label }) => label.length)));
    const longest = Math.max(...lines.map(({ units }) => units.length));
    this.plan = plan;
    this.gutter = size >= DETAILED_PX && letters ? letters * 7 + 8 : 0;
    // Smaller seats are better than a broken row, as long as they can be told apart.
    const fitting = Math.floor((width - this.gutter) / longest);
    this.size = fitting >= 4 ? Math.min(size, fitting) : size;
    if (this.size < DETAILED_PX) this.gutter = 0;
    this.columns = Math.max(1, Math.min(longest, Math.floor((width - this.gutter) / this.size)));
    this.lines = lines.flatMap((line) => breakLine(line, this.columns));
    this.isCentred = longest === this.columns;
    this.element = el("figure",
      el("figcaption", el("b", verbatim(plan.section)), " ", this.#counts), this.#canvas);
    this.#canvas.setAttribute("role", "img");
    this.#canvas.onpointermove = (event) => void (this.#canvas.title = this.#idAt(event));
    this.#canvas.onclick = (event) => {
      if (!this.#idAt(event)) return;
      field("seat").value = this.#idAt(event);
      /** @type {HTMLFormElement} */ (byId("by-seat")).requestSubmit();
    };
  }

  /** Returns the left edge of a line. @param {SeatLine} line */
  #indent({ units }) {
    const free = this.isCentred ? this.columns - units.length : 0;
    return this.gutter + Math.floor(free * this.size / 2);
  }

  /** @param {MouseEvent} event */
  #idAt({ offsetX, offsetY }) {
    const line = this.lines[Math.floor(offsetY / this.size)];
    const unit = line?.units[Math.floor((offsetX - this.#indent(line)) / this.size)];
    return seatId(this.plan, unit ?? AISLE);
  }

  /** @param {string} encoded Two bits a unit. @param {Record<string, string>} colours */
  draw(encoded, colours) {
    const bytes = atob(encoded.replaceAll("-", "+").replaceAll("_", "/"));
    const { size, lines } = this;
    const [width, height] = [this.gutter + this.columns * size, lines.length * size];
    const scale = size < DETAILED_PX ? 1 : Math.ceil(devicePixelRatio);
    Object.assign(this.#canvas, { width: width * scale, height: height * scale });
    this.#canvas.style.width = `${width}px`;
    const pen = /** @type {CanvasRenderingContext2D} */ (this.#canvas.getContext("2d"));
    pen.scale(scale, scale);
    const units = [0, 0, 0, 0];
    /** Returns a unit's state, and counts it. @param {number} unit */
    const stateOf = (unit) => {
      const state = bytes.charCodeAt(unit >> 2) >> (6 - 2 * (unit & 3)) & 3;
      units[state] += 1;
      return state;
    };
    if (size < DETAILED_PX) this.#drawPixels(pen, stateOf, colours);
    else this.#drawShapes(pen, stateOf, colours);
    const text = SEAT_STATES.map((state, at) => `${count(units[at])} ${state}`);
    this.#counts.textContent = text[0];
    this.#canvas.setAttribute("aria-label", text.join(", "));
  }

  /**
   * @param {CanvasRenderingContext2D} pen @param {(unit: number) => number} stateOf
   * @param {Record<string, string>} colours
   */
  #drawShapes(pen, stateOf, colours) {
    const edge = this.size - Math.ceil(this.size / 7);
    Object.assign(pen, { font: "10px system-ui, sans-serif", textBaseline: "middle" });
    this.lines.forEach((line, at) => {
      const [left, y] = [this.#indent(line), at * this.size];
      pen.fillStyle = colours.quiet;
      if (this.gutter) pen.fillText(line.label, 0, y + edge / 2 + 1, this.gutter - 4);
      line.units.forEach((unit, column) => {
        if (unit === AISLE) return;
        const state = SEAT_STATES[stateOf(unit)];
        pen.fillStyle = colours[state];
        drawSeat(pen, [left + column * this.size, y, edge], state === "blocked");
      });
    });
  }

  /**
   * Writes small seats as pixels, which is several times faster than a rectangle for each.
   * @param {CanvasRenderingContext2D} pen @param {(unit: number) => number} stateOf
   * @param {Record<string, string>} colours Each as #rrggbb.
   */
  #drawPixels(pen, stateOf, colours) {
    const [{ width, height }, size] = [this.#canvas, this.size];
    const [image, edge] = [pen.createImageData(width, height), size > 2 ? size - 1 : size];
    const palette = new Uint32Array(Uint8Array.from(SEAT_STATES.flatMap((state) =>
      [...[1, 3, 5].map((at) => parseInt(colours[state].slice(at, at + 2), 16)), 255])).buffer);
    const pixels = new Uint32Array(image.data.buffer);
    this.lines.forEach((line, at) => {
      const top = at * size * width;
      let left = top + this.#indent(line);
      for (const unit of line.units) {
        const colour = unit === AISLE ? 0 : palette[stateOf(unit)];
        for (let x = 0; x < edge; x += 1) pixels[left + x] = colour;
        left += size;
      }
      for (let y = 1; y < edge; y += 1) pixels.copyWithin(top + y * width, top, top + width);
    });
    pen.putImageData(image, 0, 0);
  }
}

/**
 * Draws a seat in the pen's colour. A cross marks a blocked one without its colour.
 * @param {CanvasRenderingContext2D} pen @param {number[]} square @param {boolean} isBlocked
 */
function drawSeat(pen, [x, y, edge], isBlocked) {
  pen.beginPath();
  pen.roundRect(x, y, edge, edge, edge / 4);
  pen.fill();
  if (!isBlocked) return;
  const [near, far] = [edge * 0.28, edge * 0.72];
  pen.save();
  Object.assign(pen, { globalCompositeOperation: "destination-out", lineWidth: edge / 8 });
  pen.stroke(new Path2D(`M${x + near},${y + near}L${x + far},${y + far}`
    + `M${x + far},${y + near}L${x + near},${y + far}`));
  pen.restore();
}

/** The map of one item, for as long as its page is open. */
export class SeatMap {
  /** @type {SectionPlan[]} */
  #plans = [];
  /** @type {Map<string, SectionCanvas>} */
  #canvases = new Map();
  /** @type {Map<string, {bits: string, isDrawn: boolean}>} */
  #sections = new Map();
  #revision = "";
  /** The width and the colours that the canvases have. */
  #look = "";
  /** The item's revision at which the plans were read. */
  #planned = -1;
  /** The seat whose holder is shown, if any. */
  #asked = keptState().seat ?? "";
  #isClosed = false;

  /** @param {string} item */
  constructor(item) {
    this.item = item;
    byId("map").replaceChildren();
    field("seat").value = this.#asked;
    show("holder");
    byId("by-seat").onsubmit = (event) => {
      event.preventDefault();
      this.#asked = field("seat").value.trim();
      keepState({ seat: this.#asked });
      void this.#showHolder(this.#asked);
    };
  }

  close() {
    this.#isClosed = true;
  }

  /** @param {number} revision The item's. @returns {Promise<ReadError | undefined>} */
  async poll(revision) {
    /** @type {UnitMap | ReadError} */
    const map = await read(itemPath(this.item, "/units"), { since: this.#revision });
    if (map instanceof ReadError) return map;
    const changed = Object.entries(map.sections);
    if (revision !== this.#planned || changed.some(([name]) => !this.#canvases.has(name))) {
      /** @type {{sections: SectionPlan[]} | ReadError} */
      const plan = await read(itemPath(this.item, "/sections"), { consistency: "local" });
      if (plan instanceof ReadError) return plan;
      [this.#plans, this.#planned, this.#look] = [plan.sections, revision, ""];
    }
    if (this.#isClosed) return undefined;
    for (const [name, bits] of changed) {
      const isKnown = this.#sections.get(name)?.bits === bits;
      if (!isKnown) this.#sections.set(name, { bits, isDrawn: false });
    }
    this.#revision = map.revision;
    this.#draw();
    if (this.#asked) await this.#showHolder(this.#asked);
    return undefined;
  }

  #draw() {
    const style = getComputedStyle(document.documentElement);
    const colours = Object.fromEntries([...SEAT_STATES, "quiet"].map((name) =>
      [name, style.getPropertyValue(`--${name}`).trim()]));
    const width = byId("map").clientWidth;
    const look = `${width} ${colours.sold}`;
    const isNew = look !== this.#look;
    if (isNew) {
      const units = this.#plans.flatMap(({ rows }) => rows).reduce((n, r) => n + rowLength(r), 0);
      const [, size] = SEAT_SIZES.filter(([most]) => units <= most)[0];
      const canvases = this.#plans.map((plan) => new SectionCanvas(plan, size, width));
      this.#canvases = new Map(canvases.map((canvas) => [canvas.plan.section, canvas]));
      byId("map").replaceChildren(...canvases.map(({ element }) => element));
      field("seat").placeholder = this.#plans.length ? seatId(this.#plans[0], 0) : "";
      this.#look = look;
    }
    for (const [name, section] of this.#sections) {
      if (isNew || !section.isDrawn) this.#canvases.get(name)?.draw(section.bits, colours);
      section.isDrawn = true;
    }
  }

  /** @param {string} unit */
  async #showHolder(unit) {
    /** @type {{holds: import("./hold.js").Hold[]} | ReadError} */
    const page = await read("v1/holds", { item: this.item, unit });
    if (this.#isClosed || unit !== this.#asked) return;
    const name = el("b", verbatim(unit));
    if (page instanceof ReadError) return show("holder", name, `: ${page.message}`);
    const [hold] = page.holds;
    if (!hold) return show("holder", name, " is neither held nor sold.");
    const buyer = hold.buyer ? [hold.state === "sold" ? " to " : " for ",
      linkTo("buyer", hold.buyer)] : [];
    show("holder", name, ` is ${hold.state}`, ...buyer, ". ",
      linkTo("buyer", hold.id, "Show the hold"));
  }
}
