/** The shop that all tests share, with direct access to its database and to Holdfast. */

import { Client, Hold, Stock } from "holdfast-client";
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { Pool } from "pg";

import { Buyer, Order } from "../example/api";
import { until } from "../example/processes";
import { Shop } from "../example/shop";

export class Fixture {
  readonly client: Client;
  readonly sql: Pool;

  constructor(readonly shop: Shop) {
    this.client = new Client(shop.cluster.urls);
    this.sql = new Pool(shop.postgres);
  }

  buyer(units: Record<string, number>, server = 0): Promise<Buyer> {
    return new Buyer(this.shop.url(server)).fill(units);
  }

  async buy(units: Record<string, number>): Promise<Order> {
    const order = await (await this.buyer(units)).checkOut();
    assert.equal(order.state, "PaymentSettled", `${JSON.stringify(order)}\n${this.shop.logs}`);
    return order;
  }

  async stock(variant: string, location = "1"): Promise<Stock> {
    const item = `vendure/${variant}/${location}`;
    return (await this.client.availability(item, { linearizable: true })) as unknown as Stock;
  }

  async holds(variant: string, state: Hold["state"]): Promise<Hold[]> {
    const holds: Hold[] = [];
    const item = `vendure/${variant}/1`;
    for await (const hold of this.client.listHolds(item, { state })) holds.push(hold);
    return holds;
  }

  async outbox(): Promise<number> {
    return (await this.sql.query("SELECT FROM holdfast_outbox")).rows.length;
  }

  /** Waits for an empty outbox and for these figures in both systems, with nothing held. */
  async agree(variant: string, onHand: number, allocated: number, more: Expected = {}) {
    const { location = "1", parked = 0 } = more;
    const expected = {
      outbox: 0,
      vendure: [onHand, allocated],
      holdfast: [onHand - parked, allocated - parked, 0],
    };
    const level = `SELECT "stockOnHand", "stockAllocated" FROM stock_level
      WHERE "productVariantId" = $1 AND "stockLocationId" = $2`;
    let found: unknown;
    await until("both systems agree", async () => {
      const outbox = await this.outbox();
      const { rows } = await this.sql.query<object>(level, [variant, location]);
      const row = await this.stock(variant, location).catch(() => undefined);
      const holdfast = row && [row.on_hand, row.sold - row.shipped, row.held];
      found = { outbox, vendure: Object.values(rows[0] ?? {}), holdfast };
      return isDeepStrictEqual(found, expected);
    }).catch(() => assert.fail(`${JSON.stringify({ found, expected })}\n${this.shop.logs}`));
  }

  async reaches(order: Order, state: string): Promise<void> {
    const hasState = async () => (await this.shop.admin.order(order.id)).state === state;
    await until(`order ${order.code} is in ${state}`, hasState);
  }

  /** Runs `task` while the bank has booked the next charge and has not answered yet. */
  duringCharge(task: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve) => {
      this.shop.bank.onCharge = () => {
        this.shop.bank.onCharge = () => undefined;
        const done = task();
        resolve(done);
        return done;
      };
    });
  }

  async stopHoldfast(): Promise<void> {
    await Promise.all(this.shop.cluster.nodes.map((node) => node.kill()));
  }
}

interface Expected {
  location?: string;
  /** Units that Vendure has on the shelf for an order, and Holdfast as shipped. */
  parked?: number;
}
