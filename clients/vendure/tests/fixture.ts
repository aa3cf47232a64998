/** The shop that all tests share, with direct access to its database and to Holdfast. */

import { Client, Hold, Stock } from "holdfast-client";
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { Pool } from "pg";

import { Buyer, Order } from "../example/api";
import { Cluster } from "../example/cluster";
import { until } from "../example/processes";
import { Shop } from "../example/shop";
import type { Write } from "./warehouse";

/** The price of one unit, with tax. */
export const PRICE = 1_071;
export const RELEASED = join(__dirname, "../released");
export const ROUNDS = Number(process.env.ROUNDS ?? 1);

/** Until the outage tests, its second server shares all locations among the channels. */
export let shop: Shop;
export let the: Fixture;
/** A second shop, which never gets the plugin. */
export let alone: Fixture;

export async function openShops(): Promise<void> {
  const build = process.env.PLUGIN === "released" ? RELEASED : undefined;
  const settings = { build, extension: join(__dirname, "warehouse.js") };
  // With homes by item, a cart can cross shards, which is the harder case for the plugin.
  const cluster = Cluster.start("--homes=item", "--shards=2");
  const open = async () => new Fixture(await Shop.open(settings, cluster));
  [the, alone] = await Promise.all([open(), open()]);
  shop = the.shop;
}

/** Declares a test that runs `ROUNDS` times. After a failure, it clears the way for the next. */
export function repeated(name: string, run: (round: number) => Promise<void>): void {
  test(name, async () => {
    try {
      for (let round = 0; round < ROUNDS; round++) await run(round);
    } catch (error) {
      console.error(shop.logs);
      await the.sql.query(`SELECT pg_cancel_backend(pid) FROM pg_locks WHERE NOT granted`);
      await shop.cluster.recover();
      throw error;
    }
  });
}

/** Returns the statement that locks a variant's levels. */
export function lockOf(variant: string): string {
  return `SELECT FROM stock_level WHERE "productVariantId" = ${variant} FOR UPDATE`;
}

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

  /** Returns a buyer in `ArrangingPayment`. */
  async enter(units: Record<string, number>): Promise<Buyer> {
    const buyer = await this.buyer(units);
    const moved = await buyer.moveTo("ArrangingPayment");
    assert.equal(moved.state, "ArrangingPayment", moved.transitionError);
    return buyer;
  }

  /** Returns a new variant that Holdfast has taken over. */
  async variant(units: number): Promise<string> {
    const variant = await this.shop.admin.createVariant(units);
    await this.agree(variant, units, 0);
    return variant;
  }

  /** Changes a level as another plugin or system does. */
  async write(way: Write["way"] | "sql", variant: string, units: number, location = "1") {
    if (way === "sql") {
      const update = `UPDATE stock_level SET "stockOnHand" = "stockOnHand" + $1
        WHERE "productVariantId" = $2 AND "stockLocationId" = $3`;
      return void (await this.sql.query(update, [units, variant, location]));
    }
    const body = JSON.stringify({ way, variant, units, location });
    const request = { method: "POST", headers: { "content-type": "application/json" }, body };
    const response = await fetch(`${this.shop.url(0)}/warehouse`, request);
    assert(response.ok, await response.text());
  }

  /** Ends a variant's holds behind the plugin's back, as their expiry does. */
  async endHolds(variant: string, location = "1"): Promise<void> {
    for (const { id } of await this.holds(variant, "held", location)) {
      assert.equal((await this.client.release(id, { key: `end-${id}` })).outcome, "done");
    }
  }

  /** Runs `task` while new outbox rows are not due. */
  async withoutSender<T>(task: () => Promise<T>): Promise<T> {
    const due = `ALTER TABLE holdfast_outbox ALTER "dueAt" SET DEFAULT now()`;
    await this.sql.query(`${due} + interval '1 hour'`);
    try {
      return await task();
    } finally {
      await this.sql.query(due);
      await this.sql.query(`UPDATE holdfast_outbox SET "dueAt" = now()`);
    }
  }

  /** Runs `task` while another transaction has the locks of a statement. */
  async whileLocked<T>(statement: string, task: () => Promise<T>): Promise<T> {
    const blocker = await this.sql.connect();
    await blocker.query(`BEGIN; ${statement}`);
    return task().finally(() => blocker.release(true));
  }

  /** Locks a variant's levels until each task in turn waits for a lock, or has ended. */
  async overlap(variant: string, tasks: (() => Promise<unknown>)[]): Promise<void> {
    const begun: Promise<unknown>[] = [];
    let ended = 0;
    await this.whileLocked(lockOf(variant), async () => {
      for (const task of tasks) {
        const running = task();
        begun.push(running);
        void Promise.allSettled([running]).then(() => ended++);
        await until("each task waits or has ended", async () => {
          const { rows } = await this.sql.query("SELECT FROM pg_locks WHERE NOT granted");
          return rows.length + ended >= begun.length;
        });
      }
    });
    await Promise.all(begun);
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

  holds(variant: string, state: Hold["state"], location = "1"): Promise<Hold[]> {
    const item = `vendure/${variant}/${location}`;
    return Array.fromAsync(this.client.listHolds(item, { state }));
  }

  async outbox(): Promise<number> {
    return (await this.sql.query("SELECT FROM holdfast_outbox")).rows.length;
  }

  drained(): Promise<void> {
    return until("the outbox is empty", async () => (await this.outbox()) === 0);
  }

  /** Returns an order's newest note, once the outbox is empty. */
  async lastNote(order: Order): Promise<string> {
    await this.drained();
    return this.newestNote(order);
  }

  async newestNote({ id }: Order): Promise<string> {
    const notes = `SELECT data::json->>'note' AS note FROM history_entry
      WHERE "orderId" = $1 AND type = 'ORDER_NOTE' ORDER BY id DESC`;
    return (await this.sql.query<{ note: string }>(notes, [id])).rows[0]?.note ?? "";
  }

  /** Waits for an empty outbox and for these figures in both systems, with nothing held. */
  async agree(variant: string, onHand: number, allocated: number, more: Expected = {}) {
    const { location = "1", parked = 0, reserved = 0 } = more;
    const expected = {
      outbox: 0,
      vendure: [onHand, allocated],
      holdfast: [onHand - parked, allocated - parked - reserved, 0],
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

  /** Waits until an order of one unit is complete, with one payment. */
  async completes(order: Order): Promise<void> {
    await this.reaches(order, "PaymentSettled");
    assert.equal(this.shop.balance(order), PRICE);
    assert.equal((await this.shop.admin.order(order.id)).payments.length, 1);
  }

  /** Waits until an order is cancelled, and its recorded payments are back with the buyer. */
  async refunds(order: Order, payments = 1): Promise<void> {
    await this.reaches(order, "Cancelled");
    await until(`order ${order.code} is refunded`, () => this.shop.balance(order) === 0);
    assert.equal((await this.shop.admin.order(order.id)).payments.length, payments);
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
  /** Units that are allocated without an order. */
  reserved?: number;
}
