// Draws the rate of sale over time, with a band for each node that was down.
import { byId, clock, count, el, show } from "./dom.js";
import { GAP_MS } from "./pace.js";

/** The time axis grows from one minute to this. */
export const CHART_MS = 180_000;

/** @typedef {{at: number, rate: number}} Point */
/** @typedef {{node: number, from: number, until?: number}} Outage */

/** @param {Point[]} points @param {Outage[]} outages @param {number} now */
export function drawChart(points, outages, now) {
  const start = Math.min(now - 60_000, points[0]?.at ?? now);
  const peak = Math.max(0, ...points.map((point) => point.rate));
  // The top of the axis is an even, round number that leaves room for the labels of outages.
  const step = 2 * 10 ** Math.floor(Math.log10(Math.max(1, peak / 2)));
  const top = Math.max(1, Math.ceil(peak * 1.2 / step)) * step;
  /** @param {number} at */
  const x = (at) => Math.max(0, (at - start) / (now - start) * 100);

  /** @type {Point[][]} */
  const runs = [];
  points.forEach((point, index) => {
    if (index === 0 || point.at - points[index - 1].at > GAP_MS) runs.push([]);
    runs[runs.length - 1].push(point);
  });
  const lines = runs.map((run) =>
    `M${run.map((point) => `${x(point.at)},${100 - point.rate / top * 100}`).join("L")}`);
  const areas = runs.map((run, index) => `${lines[index]}V100H${x(run[0].at)}Z`);
  byId("line").setAttribute("d", lines.join(""));
  byId("area").setAttribute("d", areas.join(""));
  byId("chart").setAttribute("aria-label", `Up to ${count(peak)} units sold per second`);

  const visible = outages.filter(({ until = now }) => until > start);
  show("outages", ...visible.map(({ node, from, until = now }) => {
    const band = el("div.bad", el("span", `node ${node} down`));
    band.style.left = `${x(from)}%`;
    band.style.width = `${x(until) - x(from)}%`;
    return band;
  }));
  const ticks = [top, top / 2, 0].map((tick) => tick.toLocaleString("en", { notation: "compact" }));
  show("scale", ...ticks.map((tick) => el("span", tick)));
  show("times", el("span", clock(start)), el("span", clock(now)));
}
