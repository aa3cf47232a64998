// Watches the cluster, for the verdict above every view and the list of events.
import { ReadError, read } from "./api.js";
import { clock, el, numbered, plural, show } from "./dom.js";
import { isSelling } from "./members.js";

/**
 * @typedef {import("./members.js").Cluster} Cluster
 * @typedef {"paused" | "uncertain"} Interruption Whether every sale is paused, or any may be.
 * @typedef {{tone: "good" | "warn" | "bad", headline: string, detail: string,
 *   interruption?: Interruption}} Verdict
 */

const EVENTS_MAX = 8;
const OUTAGES_MAX = 32;

export class ClusterWatch {
  /** @type {Cluster | undefined} */
  cluster;
  /** @type {Verdict | undefined} */
  verdict;
  /** @type {ReadError | undefined} Set if the last read failed, so that `cluster` is old. */
  failure;
  /** Whether the token is a tenant's, which may not see the cluster. */
  isForbidden = false;
  /** @type {import("./chart.js").Outage[]} */
  outages = [];
  /** @type {{at: number, text: string}[]} */
  events = [];
  /** @type {Map<number, {leader: number, before?: number}>} The last two leaders of each shard. */
  #leaders = new Map();

  async poll() {
    if (this.isForbidden) {
      this.verdict = await readiness();
      return;
    }
    /** @type {Cluster | ReadError} */
    const cluster = await read("admin/v1/cluster");
    this.failure = cluster instanceof ReadError ? cluster : undefined;
    if (cluster instanceof ReadError) {
      this.isForbidden = cluster.status === 403;
      this.verdict = this.isForbidden ? await readiness() : unknownState(cluster);
      return;
    }
    this.#noteOutages(cluster);
    this.#noteLeaders(cluster);
    [this.cluster, this.verdict] = [cluster, this.#judge(cluster)];
    const events = this.events.map(({ at, text }) => el("li", el("span.quiet", clock(at)), text));
    show("events", ...events);
  }

  /** @param {string} text */
  #log(text) {
    this.events = [{ at: Date.now(), text }, ...this.events].slice(0, EVENTS_MAX);
  }

  /** @param {Cluster} cluster */
  #noteOutages({ nodes }) {
    const open = this.outages.filter((outage) => !outage.until);
    for (const outage of open) {
      const member = nodes.find(({ id }) => id === outage.node);
      if (member && !member.answers) continue;
      outage.until = Date.now();
      this.#log(`Node ${outage.node} ${member ? "is back" : "has left the cluster"}.`);
    }
    for (const { id, answers } of nodes) {
      if (answers || open.some((outage) => outage.node === id)) continue;
      if (this.outages.push({ node: id, from: Date.now() }) > OUTAGES_MAX) this.outages.shift();
      this.#log(`Node ${id} does not answer.`);
    }
  }

  /** @param {Cluster} cluster */
  #noteLeaders({ shards }) {
    for (const { shard, leader } of shards) {
      const before = this.#leaders.get(shard)?.leader;
      if (leader === undefined || leader === before) continue;
      this.#leaders.set(shard, { leader, before });
      if (before) this.#log(`Node ${leader} took over shard ${shard} from node ${before}.`);
    }
  }

  /** @param {Cluster} cluster @returns {Verdict} */
  #judge({ node, nodes, shards, failures_tolerated, troubles }) {
    const down = nodes.filter((member) => !member.answers).map((member) => member.id);
    const absence = down.length
      ? `${numbered("Node", down)} ${down.length === 1 ? "is" : "are"} down. ` : "";
    const stopped = shards.filter((shard) => !isSelling(shard));
    if (stopped.length) {
      const lacksMajority = stopped.some(({ voters }) =>
        voters.filter((id) => down.includes(id)).length * 2 >= voters.length);
      const isElection = stopped.every((shard) => !shard.failed && shard.paused !== "invariant");
      const cause = isElection ? "The nodes are choosing a new leader." : "See the cluster view.";
      const isTotal = stopped.length === shards.length;
      const extent = isTotal ? "Sales are" : "Some sales are";
      return {
        tone: "bad",
        interruption: isTotal ? "paused" : "uncertain",
        headline: `${absence}${extent} paused.`,
        detail: lacksMajority
          ? `Node ${node} reaches no majority, so it pauses rather than sell a unit twice. If `
            + "it is only cut off, the other nodes still sell and these figures are old."
          : cause,
      };
    }
    const margin = failures_tolerated
      ? `Sales would survive the loss of ${plural(failures_tolerated, "node")}.`
      : `${down.length ? "Another" : "A"} failure would pause sales.`;
    const [trouble] = troubles;
    if (trouble && (!down.length || trouble.severity === "broken")) {
      const tone = trouble.severity === "broken" ? "bad" : "warn";
      return { tone, headline: `${absence}Needs attention:`, detail: `${trouble.what}.` };
    }
    if (!down.length) return { tone: "good", headline: "All nodes are up.", detail: margin };
    const moved = [...this.#leaders.values()].filter(({ before = 0 }) => down.includes(before));
    const heirs = [...new Set(moved.map(({ leader }) => leader))].sort((a, b) => a - b);
    const takeover = heirs.length ? `${numbered("Node", heirs)} took over as leader. ` : "";
    const detail = `${takeover}Confirmed sales are safe on the other nodes. ${margin}`;
    return { tone: "warn", headline: `${absence}The sale goes on.`, detail };
  }
}

/** @param {ReadError} failure @returns {Verdict} */
function unknownState({ message }) {
  const headline = "The cluster’s state is unknown.";
  return { tone: "warn", interruption: "uncertain", headline, detail: message };
}

/**
 * Judges the node without access to the cluster.
 * @returns {Promise<Verdict>}
 */
async function readiness() {
  if (await read("readyz") instanceof ReadError) {
    const headline = "Sales may be paused.";
    return { tone: "bad", interruption: "uncertain", headline, detail: "This node is not ready." };
  }
  return { tone: "good", headline: "Holdfast is ready to sell.", detail: "" };
}
