/** Three temporary Holdfast nodes on free loopback ports. */

import { existsSync } from "node:fs";
import { resolve } from "node:path";

import { Child, freePorts, run, succeeds, temporaryFolder, until } from "./processes";

export class Cluster {
  readonly urls: string[];
  readonly nodes: Child[] = [];
  private readonly folder = temporaryFolder("holdfast");

  private constructor(
    private readonly binary: string,
    private readonly ports: number[],
  ) {
    this.urls = ports.slice(0, 3).map((port) => `http://127.0.0.1:${port}`);
  }

  /** Runs the binary that the variable BINARY names. */
  static async start(...founding: string[]): Promise<Cluster> {
    const binary = process.env.BINARY ?? "";
    if (!existsSync(binary)) throw new Error(`no file "${binary}": set BINARY to holdfast's path`);
    const cluster = new Cluster(resolve(binary), await freePorts(6));
    cluster.startMissing();
    const init = ["cluster", "init", "--nodes", cluster.urls.join(), ...founding];
    await cluster.nodes[0]?.ready("Holdfast", () => succeeds(cluster.call(...init)));
    return cluster;
  }

  startMissing(): void {
    for (const n of [0, 1, 2].filter((it) => !this.nodes[it]?.isRunning)) {
      const keys = [
        `node.data_dir=n${n}`,
        `http.listen=127.0.0.1:${this.ports[n]}`,
        `peer.listen=127.0.0.1:${this.ports[n + 3]}`,
      ];
      const command = [this.binary, "serve", ...keys.map((key) => `--set=${key}`)];
      this.nodes[n] = new Child(command, { cwd: this.folder, env: {} });
    }
  }

  /** Starts the killed nodes, and waits until all three serve. */
  async recover(): Promise<void> {
    this.startMissing();
    for (const url of this.urls) {
      const ready = () => run([this.binary, "ready"], { HOLDFAST_URL: url });
      await until(`${url} is ready`, () => succeeds(ready()));
    }
  }

  /** Sends SIGKILL to the leader of an item's shard. */
  async killLeader(item: string): Promise<void> {
    const read = async <T>(url: string) => (await (await fetch(url)).json()) as T;
    const path = `/v1/items/${encodeURIComponent(item)}/availability?detail=buckets`;
    const { buckets } = await read<{ buckets: [{ shard: number }] }>(`${this.urls[0]}${path}`);
    await until("the item has a leader", async () => {
      for (const [n, url] of this.urls.entries()) {
        type Status = { shards: { shard: number; role: string }[] };
        const { shards } = await read<Status>(`${url}/admin/v1/cluster`);
        if (shards.some((it) => it.shard === buckets[0].shard && it.role === "leader")) {
          await this.nodes[n]?.kill();
          return true;
        }
      }
    });
  }

  /** Runs a verb of the command line, and returns its JSON. */
  async call<T>(...verb: string[]): Promise<T> {
    const env = { HOLDFAST_URL: this.urls.join() };
    return JSON.parse(await run([this.binary, "--json", ...verb], env)) as T;
  }
}
