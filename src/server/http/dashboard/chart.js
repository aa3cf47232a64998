// Draws the units sold in the last hour and in the last minutes, with the nodes that were down.
import { byId, clock, count, el, plural, show } from "./dom.js";

/**
 * @typedef {{until: string, minutes: number[], seconds: number[],
 *   complete_from?: string, counted_twice?: {minutes: number[], seconds: number[]}}} SalesHistory
 * @typedef {{node: number, from: number, until?: number}} Outage
 */

/** @param {number[]} values */
export const sum = (values) => values.reduce((total, value) => total + value, 0);

/**
 * Takes the parts of bundles out of a history. A part may be sold a step later than its bundle.
 * @param {SalesHistory} history @returns {SalesHistory}
 */
export function countedOnce(history) {
  /** @param {"minutes" | "seconds"} series */
  const net = (series) => {
    let late = 0;
    return history[series].map((units, at) => {
      const parts = history.counted_twice?.[series][at] ?? 0;
      const rest = units - parts - late;
      late = Math.min(parts, Math.max(0, -rest));
      return Math.max(0, rest);
    });
  };
  return { ...history, minutes: net("minutes"), seconds: net("seconds") };
}

/** @param {SalesHistory} history @param {Outage[]} outages */
export function drawCharts(history, outages) {
  const until = Date.parse(history.until);
  const known = history.complete_from ? Date.parse(history.complete_from) : 0;
  drawHour(history.minutes, until, known);
  drawLive(history.seconds, until, known, outages);
  byId("gap-note").hidden = !known;
  show("gap-note", `Sales before ${clock(known)} may be missing from the charts: no node that `
    + "answers has run for longer. The totals are complete.");
}

/** Empties the charts, so that they never show another subject's sales. */
export function clearCharts() {
  ["columns", "hour-gap", "hour-sum", "hour-scale", "live-scale"].forEach((id) => show(id));
  ["line", "area"].forEach((id) => byId(id).removeAttribute("d"));
}

/** @param {number[]} minutes @param {number} until @param {number} known */
function drawHour(minutes, until, known) {
  const start = (Math.floor(until / 60_000) + 1 - minutes.length) * 60_000;
  const top = drawScale("hour", minutes, "minute");
  show("columns", ...minutes.map((units, at) => {
    const [fill, isRunning] = [el("div"), at === minutes.length - 1];
    fill.style.height = units ? `max(2px, ${units / top * 100}%)` : "0";
    const column = el(isRunning ? "div.running" : "div", fill);
    const minute = clock(start + at * 60_000, "short");
    column.title = `${minute}: ${count(units)} sold${isRunning ? " so far" : ""}`;
    return column;
  }));
  const share = (known - start) / (minutes.length * 60_000);
  show("hour-gap", ...(share > 0 ? [band("div.unknown", "not known", 0, share)] : []));
  show("hour-sum", `${known ? "at least " : ""}${count(sum(minutes))} in the last hour`);
  const times = [start, start + minutes.length * 30_000].map((at) => clock(at, "short"));
  show("hour-times", ...[...times, "now"].map((time) => el("span", time)));
}

/**
 * @param {number[]} seconds @param {number} until @param {number} known @param {Outage[]} outages
 */
function drawLive(seconds, until, known, outages) {
  // The last second has only begun.
  const whole = seconds.slice(0, -1);
  const [top, span] = [drawScale("live", whole, "second"), whole.length * 1000];
  const points = whole.map((units, at) =>
    `${(at * 100 / (whole.length - 1)).toFixed(2)},${(100 - units / top * 100).toFixed(1)}`);
  byId("line").setAttribute("d", `M${points.join("L")}`);
  byId("area").setAttribute("d", `M${points.join("L")}V100H0Z`);
  // Outages are noted by the browser's clock.
  const now = Date.now();
  /** @param {number} at */
  const x = (at) => Math.max(0, 1 - (now - at) / span);
  const bands = outages.filter(({ until = now }) => x(until) > 0).map(
    ({ node, from, until = now }) => band("div.bad", `node ${node} down`, x(from), x(until)));
  const share = 1 - (until - known) / span;
  show("outages", ...(share > 0 ? [band("div.unknown", "not known", 0, share)] : []), ...bands);
  show("live-times", el("span", clock(until - span)), el("span", "now"));
}

/** @param {string} selector @param {string} label @param {number} from @param {number} to */
function band(selector, label, from, to) {
  const element = el(selector, el("span", label));
  element.style.left = `${from * 100}%`;
  element.style.width = `${(Math.min(1, to) - from) * 100}%`;
  return element;
}

/**
 * Labels a chart, and returns the top of its axis: an even, round number with room for labels.
 * @param {string} id @param {number[]} values @param {string} unit
 */
function drawScale(id, values, unit) {
  const peak = Math.max(0, ...values);
  const step = 2 * 10 ** Math.floor(Math.log10(Math.max(1, peak / 2)));
  const top = Math.max(1, Math.ceil(peak * 1.2 / step)) * step;
  const ticks = [top, top / 2, 0].map((tick) => tick.toLocaleString("en", { notation: "compact" }));
  show(`${id}-scale`, ...ticks.map((tick) => el("span", tick)));
  byId(id).setAttribute("aria-label", `Up to ${plural(peak, "unit")} sold in a ${unit}`);
  return top;
}
