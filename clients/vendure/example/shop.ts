/** A whole shop: PostgreSQL, Holdfast, payment providers, and two Vendure servers. */

import { randomUUID } from "node:crypto";
import { join } from "node:path";

import type { HoldfastOptions } from "../src";
import { Admin, Buyer, Order } from "./api";
import { Bank } from "./bank";
import { Cluster } from "./cluster";
import { MollieStandIn } from "./mollie";
import { Postgres, startPostgres } from "./postgres";
import { Child, freePorts, temporaryFolder } from "./processes";
import type { ServerSettings } from "./server";
import { StripeStandIn } from "./stripe";

export class Shop {
  readonly servers: Child[] = [];
  /** Uses the first server. */
  admin!: Admin;
  private readonly folder = temporaryFolder("server");

  private constructor(
    readonly cluster: Cluster,
    readonly postgres: Postgres,
    readonly bank: Bank,
    readonly stripe: StripeStandIn,
    readonly mollie: MollieStandIn,
    private readonly ports: number[],
    private readonly settings: Omit<ServerSettings, "port" | "synchronize" | "populate">,
  ) {}

  /** Opens the shop with one server, without the plugin. */
  static async open(more: Partial<ServerSettings> = {}, holdfast = Cluster.start()): Promise<Shop> {
    const [cluster, postgres] = await Promise.all([holdfast, startPostgres()]);
    const [bank, stripe, mollie] = [new Bank(), new StripeStandIn(), new MollieStandIn()];
    const providers = {
      bank: await bank.start(),
      stripe: await stripe.start(),
      mollie: await mollie.start(),
    };
    const settings = { postgres, ...providers, adminPassword: randomUUID(), ...more };
    const shop = new Shop(cluster, postgres, bank, stripe, mollie, await freePorts(2), settings);
    await shop.startServer(0, { synchronize: true, populate: true });
    shop.admin = await new Admin(shop.url(0)).logIn(settings.adminPassword);
    await shop.admin.createPaymentMethods();
    return shop;
  }

  /** Stops the servers, and starts the first with the plugin. */
  async addPlugin(
    options: Partial<HoldfastOptions> = {},
    more: Partial<ServerSettings> = {},
  ): Promise<void> {
    await Promise.all(this.servers.map((server) => server.kill()));
    this.settings.holdfast = { nodes: this.cluster.urls, ...options };
    await this.startServer(0, { synchronize: true, ...more });
    await this.admin.attachChecker();
  }

  /** Starts a server, in place of a running one. */
  async startServer(n: number, more: Partial<ServerSettings> = {}): Promise<void> {
    await this.servers[n]?.kill();
    const own = { port: this.ports[n], synchronize: false, populate: false };
    const SHOP = JSON.stringify({ ...this.settings, ...own, ...more });
    const env = { SHOP, VENDURE_DISABLE_TELEMETRY: "true", NO_COLOR: "1" };
    const command = [process.execPath, join(__dirname, "server.js")];
    const server = (this.servers[n] = new Child(command, { cwd: this.folder, env }));
    await server.ready(`Vendure server ${n + 1}`, () => /^serving$/m.test(server.output));
  }

  /** The end of each server's log. */
  get logs(): string {
    return this.servers.map((it, n) => `Server ${n + 1}:\n${it.output.slice(-3_000)}`).join("\n");
  }

  url(server: number): string {
    return `http://127.0.0.1:${this.ports[server]}`;
  }

  /** Returns buyers who take turns between the two servers, each with the same basket. */
  buyers(count: number, units: Record<string, number>): Promise<Buyer[]> {
    const buyers = Array.from({ length: count }, (_, n) => new Buyer(this.url(n % 2)));
    return Promise.all(buyers.map((buyer) => buyer.fill(units)));
  }

  /** Returns the money that the providers have kept for an order. */
  balance({ code }: Order): number {
    return this.bank.balance(code) + this.stripe.balance(code) + this.mollie.balance(code);
  }

  /** Counts the bank's charges for these buyers. */
  charges(buyers: Buyer[]): number {
    return this.bank.charged.filter((code) => buyers.some((it) => it.order.code === code)).length;
  }
}
