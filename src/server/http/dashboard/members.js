// The cluster view: every node's own report, the shards, the troubles and the operations.
import { ReadError, read } from "./api.js";
import { badge, clock, count, duration, el, factList, numbered } from "./dom.js";
import { show, showTiles, table, tile } from "./dom.js";

/**
 * @typedef {{id: number, http_addr: string, region: string, answers: boolean, leads: number[],
 *   lag?: number, clock_offset_ms?: number}} Member
 * @typedef {{shard: number, leader?: number, preferred?: number, term: number, voters: number[],
 *   applied: number, quorum_age_ms?: number, checkpoint_age_ms?: number, paused?: string,
 *   failed?: string}} Shard
 * @typedef {{severity: string, what: string, why: string, act: string, node?: number}} Trouble
 * @typedef {{free_bytes: number, total_bytes: number, full: boolean, log_failed?: string,
 *   oldest_unsynced_ms?: number, sync_p50_us: number, sync_p99_us: number}} Disk
 * @typedef {{node: number, name?: string, nodes: Member[], shards: Shard[], troubles: Trouble[],
 *   failures_tolerated: number, version: string, schema: {active: number}, disk: Disk,
 *   uptime_ms: number, backup_age_ms?: number, memory_resident_bytes?: number,
 *   memory_limit_bytes?: number}} Cluster
 * @typedef {{kind: string, node: number, state: string, note?: string, begun_at: string,
 *   steps: {title: string, state: string, detail?: string}[]}} Operation
 */

/** @type {Record<string, string>} */
const PAUSES = {
  "quorum-lost": "No majority",
  moving: "Changing leader",
  restoring: "Catching up",
};
/** A sync that has waited longer is shown instead of the usual time. */
const STALL_MS = 100;

/** @param {Shard} shard */
export const isSelling = (shard) => shard.leader !== undefined && !shard.paused && !shard.failed;

/** @param {HTMLElement[]} rows */
const orNone = (rows) => rows.length ? rows : [el("li", "None.")];

export class MembersView {
  /** @type {Cluster[] | undefined} The other nodes' reports. */
  #others;
  /** @type {ReadError | undefined} Set if those could not be read. */
  #reportsFailure;
  /** @type {Cluster | undefined} */
  #own;
  /** @type {ReadError | undefined} Set if `#own` is old. */
  #failure;

  /** Whether the other nodes' reports should be read again at once. */
  get lacksReports() {
    return Boolean(this.#reportsFailure) && !this.#failure;
  }

  /** Reads the reports and the operations. The node asks every other node for these. */
  async poll() {
    void showOperations();
    /** @type {{views: Cluster[]} | ReadError} */
    const list = await read("admin/v1/cluster/views");
    this.#reportsFailure = list instanceof ReadError ? list : undefined;
    this.#others = list instanceof ReadError ? [] : list.views;
    this.show(this.#own ?? this.#others[0], this.#failure);
  }

  /**
   * @param {Cluster | undefined} own The last view of the node that serves the page.
   * @param {ReadError | undefined} failure The cause, if that view is old.
   */
  show(own, failure) {
    this.#own = own;
    this.#failure = failure;
    if (own && failure) return showUnknownCluster(own, failure);
    if (!own || !this.#others) return;
    const up = own.nodes.filter(({ answers }) => answers).map(({ id }) => id);
    const others = this.#others.filter(({ node }) => node !== own.node && up.includes(node));
    const views = [own, ...others];
    // A backup reports only to the nodes that it can reach.
    const backup = Math.min(...views.map((view) => view.backup_age_ms ?? Infinity));
    showTiles("summary",
      tile("dt", "Nodes up", `${up.length} of ${own.nodes.length}`),
      tile("dt", "More may fail", count(own.failures_tolerated)),
      tile("dt", "Last backup", backup < Infinity ? `${duration(backup)} ago` : "None known"),
      tile("dt", "Schema version", count(own.schema.active)));
    const silence = this.#reportsFailure
      ? `Node ${own.node} could not collect the reports.` : "It sent no report. Open its own page.";
    show("nodes", ...own.nodes.map((member) => nodeCard(member, views, silence)));
    const heads = ["Shard", "State", "Leader", "Preferred", "Voters", "#Term", "#Applied",
      "#Quorum age", "#Checkpoint"];
    show("shards", table(heads, own.shards.map((shard) => shardCells(shard, views))));
    // Every node reports a silent member, each in its own words but with the same remedy.
    const troubles = [...own.troubles];
    for (const { node, troubles: theirs } of others) {
      const further = theirs.filter(({ what, act }) => !troubles.some((known) =>
        known.what === what || (known.act === act && up.length < own.nodes.length)));
      troubles.push(...further.map((trouble) => ({ ...trouble, node })));
    }
    show("troubles", ...orNone(troubles.map(troubleRow)));
  }
}

/**
 * Says why a read has failed, and names the node if it does not answer.
 * @param {ReadError} failure @param {Cluster | undefined} own The node's last view.
 */
export function failureText({ status, message }, own) {
  if (status !== 0) return message;
  const node = own ? `Node ${own.node}` : `The node at ${location.host}`;
  return `${node}, which serves this page, does not answer.`;
}

/**
 * Withdraws every state, because the page learns them all from the node whose read has failed.
 * @param {Cluster} own @param {ReadError} failure
 */
function showUnknownCluster(own, failure) {
  const cause = failureText(failure, own);
  const labels = ["Nodes up", "More may fail", "Last backup"];
  showTiles("summary", ...labels.map((label) => tile("dt", label, "Unknown")),
    tile("dt", "Schema version", count(own.schema.active)));
  show("nodes", ...own.nodes.map(({ id, http_addr, region }) => {
    const isSilent = id === own.node && failure.status === 0;
    const state = isSilent ? badge("bad", "No answer") : badge("plain", "Unknown");
    return el("li.card", el("h3", `Node ${id} `, state),
      el("p.quiet", `${http_addr} · region ${region}`),
      el("p", id === own.node ? cause : `This page hears of it only through node ${own.node}.`));
  }));
  show("shards", el("p.empty", "Unknown."));
  show("troubles", el("li", el("b", cause), " Open the page of another node."));
}

async function showOperations() {
  /** @type {{operations: Operation[]} | ReadError} */
  const list = await read("admin/v1/operations");
  if (list instanceof ReadError) show("operations", el("li", list.message));
  else show("operations", ...orNone(list.operations.reverse().map(operationRow)));
}

/** @param {number} bytes */
function byteSize(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(bytes || 1) / 10));
  const value = (bytes / 1024 ** power).toLocaleString([], { maximumSignificantDigits: 3 });
  return `${value} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {Disk} disk */
function syncTime({ log_failed, oldest_unsynced_ms = 0, sync_p50_us, sync_p99_us }) {
  if (log_failed) return badge("bad", "Failed");
  if (oldest_unsynced_ms >= STALL_MS) return badge("warn", `Waits ${duration(oldest_unsynced_ms)}`);
  if (!sync_p99_us) return "no sync yet";
  return `${(sync_p50_us / 1000).toFixed(2)} ms, p99 ${(sync_p99_us / 1000).toFixed(1)} ms`;
}

/**
 * @param {Member} member @param {Cluster[]} views This page's node comes first.
 * @param {string} silence Explains a missing report.
 */
function nodeCard({ id, answers, leads, http_addr, region, clock_offset_ms }, views, silence) {
  const [own, view] = [views[0], views.find(({ node }) => node === id)];
  const role = leads.length ? `Leads ${numbered("shard", leads)}` : "Leads no shard";
  const place = [view?.name, http_addr, `region ${region}`, id === own.node && "this page"];
  // Only a shard's leader knows the lag.
  const lags = views.flatMap(({ nodes }) => nodes.find((node) => node.id === id)?.lag ?? []);
  const lag = Math.max(...lags);
  const { disk, memory_resident_bytes: memory, memory_limit_bytes: limit } = view ?? {};
  const free = disk && `${byteSize(disk.free_bytes)} of ${byteSize(disk.total_bytes)}`;
  const offset = answers && clock_offset_ms?.toLocaleString([], { signDisplay: "exceptZero" });
  return el("li.card",
    el("h3", `Node ${id} `, answers ? badge("good", "Up") : badge("bad", "Down")),
    el("p.quiet", place.filter(Boolean).join(" · ")),
    el("p", answers ? role : `Does not answer node ${own.node}`),
    factList([
      ["Disk free", disk?.full ? badge("bad", `Full: ${free}`) : free],
      ["Sync time", disk && syncTime(disk)],
      ["Lag", lags.length > 0 && `${count(lag)} ${lag === 1 ? "entry" : "entries"}`],
      ["Memory", !!memory && !!limit && `${byteSize(memory)} of ${byteSize(limit)}`],
      ["Clock", id === own.node ? "the reference" : offset && `${offset} ms`],
      ["Version", view?.version],
      ["Up for", view && duration(view.uptime_ms)],
    ]),
    ...(answers && !view ? [el("p.quiet", silence)] : []));
}

/** @param {Shard} shard @param {Cluster[]} views */
function shardCells(shard, views) {
  const pause = shard.paused ? PAUSES[shard.paused] ?? `Paused: ${shard.paused}` : "No leader";
  const state = isSelling(shard)
    ? badge("good", "Selling") : badge("bad", shard.failed ? "Failed" : pause);
  const leading = views.find(({ node }) => node === shard.leader)?.shards;
  const { applied, quorum_age_ms: quorum, checkpoint_age_ms: checkpoint } =
    leading?.find((other) => other.shard === shard.shard) ?? shard;
  return [el("b", String(shard.shard)), state, shard.leader ? `Node ${shard.leader}` : "None",
    !!shard.preferred && `Node ${shard.preferred}`, shard.voters.join(", "), count(shard.term),
    count(applied), quorum !== undefined && duration(quorum),
    checkpoint === undefined ? "none yet" : `${duration(checkpoint)} ago`];
}

/** @param {Trouble} trouble */
function troubleRow({ severity, what, why, act, node }) {
  return el("li", badge(severity === "broken" ? "bad" : "warn", severity), " ", el("b", what),
    el("span.quiet", node ? ` as node ${node} sees it` : ""),
    el("p", `Impact: ${why}`), el("p", `Remedy: ${act}`));
}

/** @param {Operation} operation */
function operationRow({ kind, node, state, note, begun_at, steps }) {
  const step = steps.find((one) => one.state === "running");
  const progress = step && `step ${steps.indexOf(step) + 1} of ${steps.length}: ${step.title}`;
  const facts = [`Begun ${clock(begun_at)}`, progress, step?.detail, note].filter(Boolean);
  return el("li", el("b", `${kind} node ${node}: ${state}`), el("p.quiet", facts.join(" · ")));
}
