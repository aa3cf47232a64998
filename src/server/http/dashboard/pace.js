// Derives an item's sell-out time from successive readings.

/** Readings further apart do not belong to one series: the tab was hidden, or the node was away. */
const GAP_MS = 6000;
const MINUTE_MS = 60_000;
/** The fewest units from which a rate is worth extrapolating. */
const UNITS_MIN = 10;

/** @typedef {{at: number, sold: number, held: number}} Reading */

/** The last minute of one item. */
export class Pace {
  /** @type {Reading[]} */
  #readings = [];

  /** @param {Reading} reading */
  add(reading) {
    const last = this.#readings.at(-1);
    // An item that loses most of its sales at once was created anew.
    if (!last || reading.at <= last.at || reading.at - last.at > GAP_MS
        || reading.sold < last.sold / 2) {
      this.#readings = [reading];
      return;
    }
    this.#readings.push(reading);
    while (this.#readings[1].at <= reading.at - MINUTE_MS) this.#readings.shift();
  }

  /**
   * Returns the time at which `left` more units are taken, if the last minute was steady: each of
   * its quarters was within half of the minute's rate.
   * @param {number} left
   */
  soldOutAt(left) {
    const marks = [4, 3, 2, 1, 0].map((quarters) => this.#ago(quarters * MINUTE_MS / 4));
    /** @param {Reading} from @param {Reading} to */
    const rate = (from, to) => (to.sold + to.held - from.sold - from.held) / (to.at - from.at);
    const mean = rate(marks[0], marks[4]);
    const isSteady = marks[4].at - marks[0].at >= MINUTE_MS && mean * MINUTE_MS >= UNITS_MIN
      && marks.slice(1).every((to, index) => Math.abs(rate(marks[index], to) - mean) <= mean / 2);
    return isSteady ? marks[4].at + left / mean : undefined;
  }

  /**
   * Returns the newest reading that is at least `ms` older than the last, or else the oldest.
   * @param {number} ms
   */
  #ago(ms) {
    const until = this.#readings[this.#readings.length - 1].at - ms;
    return this.#readings.findLast((reading) => reading.at <= until) ?? this.#readings[0];
  }
}
