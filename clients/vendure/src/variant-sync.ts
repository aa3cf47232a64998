/** Does a variant's outbox rows: sends its changes and its allowance, then refreshes its levels. */

import { Injectable } from "@nestjs/common";
import {
  EventBus,
  ProductVariant,
  ProductVariantEvent,
  RequestContextService,
  StockLevel,
} from "@vendure/core";
import { HoldfastError } from "holdfast-client";
import { randomUUID } from "node:crypto";
import { EntityManager, In } from "typeorm";

import { adopt } from "./adoption";
import { drifts, keyOf, reservations } from "./baseline";
import { allowances } from "./catalog";
import { Database, lock, tryLock } from "./database";
import { Holdfast, isDefinite, must, report } from "./holdfast";
import { lockLevels } from "./level-locks";
import { mirror } from "./mirror";
import { Outage } from "./outage";
import { CHANGES, enqueue, postpone } from "./outbox";
import { HoldfastItem, HoldfastOutbox, Work } from "./tables";
import { takeOver } from "./takeover";

/** With the sender's tasks, this leaves one of the plugin's connections to record attempts. */
const CATCH_UPS_MAX = 2;

/** Runs a task in a transaction that has the variant's lock. */
type Step = (task: (db: EntityManager) => Promise<void>) => Promise<unknown>;

@Injectable()
export class VariantSync {
  /** The work that checkouts have begun, by variant. It goes on if they stop waiting. */
  private readonly catchUps = new Map<string, Promise<void>>();

  constructor(
    private readonly database: Database,
    private readonly holdfast: Holdfast,
    private readonly outage: Outage,
    private readonly events: EventBus,
    private readonly contexts: RequestContextService,
  ) {}

  /** Makes sure before a placement that Holdfast has every committed change of these variants. */
  async prepare(db: EntityManager, ids: string[]): Promise<void> {
    for (const [id, item] of await this.behind(db, ids)) {
      let isBehind = true;
      while (isBehind && (this.catchUps.has(id) || this.catchUps.size >= CATCH_UPS_MAX)) {
        const next = Promise.race(this.catchUps.values()).catch(() => undefined);
        await this.outage.watch(item, next);
        isBehind = (await this.behind(db, [id])).has(id);
      }
      if (!isBehind) continue;
      const work = this.catchUp(id).finally(() => this.catchUps.delete(id));
      this.catchUps.set(id, work);
      await this.outage.watch(item, work);
    }
  }

  /** Leaves the variant to another process if that one is at work on it. */
  async run(id: string): Promise<void> {
    // Each step commits by itself, so that a failing one does not repeat the others for ever.
    const step = <T>(task: (db: EntityManager) => Promise<T>) =>
      this.database.aside(async (db) => (await tryLock(db, "variant", id)) && task(db));
    await this.sendAll(id, step);
    const hasChanged = await step(async (db) => {
      await db.delete(HoldfastOutbox, { variantId: id, kind: In(["moved", "compare"]) });
      await this.configure(db, id);
      return mirror(this.holdfast, db, id);
    });
    if (!hasChanged) return;
    // The search index keeps "in stock", and follows this event.
    const variants = await this.database.outside.findBy(ProductVariant, { id });
    const ctx = await this.contexts.create({ apiType: "admin" });
    await this.events.publish(new ProductVariantEvent(ctx, variants, "updated"));
  }

  /** Returns the variants of which Holdfast lacks a change, each with one of its items. */
  private async behind(db: EntityManager, ids: string[]): Promise<Map<string, string>> {
    // A change moves from a drift to a row or a reservation, so they are read in that order.
    const changes = [
      ...(await drifts(db, ids)),
      ...(await db.findBy(HoldfastOutbox, { variantId: In(ids), kind: CHANGES })),
    ];
    const reservedAt = await reservations(db, ids);
    const tracked = await allowances(db, ids);
    const items = await db.findBy(HoldfastItem, { variantId: In(ids) });
    const behind = new Map<string, string>();
    for (const level of await db.findBy(StockLevel, { productVariantId: In(ids) })) {
      const { variantId, locationId } = keyOf(level);
      const item = items.find((it) => it.variantId === variantId && isItemOf(it, level));
      const sent = item && item.allowance + reservedAt(item);
      if (sent !== tracked.get(variantId) || changes.some((it) => it.variantId === variantId)) {
        behind.set(variantId, this.holdfast.item(variantId, locationId));
      }
    }
    return behind;
  }

  private async catchUp(id: string): Promise<void> {
    const step: Step = (task) =>
      this.database.aside(async (db) => {
        await lock(db, "variant", id);
        await task(db);
      });
    await this.sendAll(id, step);
    await step((db) => this.configure(db, id));
  }

  /** Sends the variant's rows and its foreign changes. Each delta commits before it is sent. */
  private async sendAll(id: string, step: Step): Promise<void> {
    const foreign = await drifts(this.database.outside, [id]);
    await step((db) => this.send(db, id));
    for (const level of foreign) await step((db) => adopt(this.holdfast, db, level));
    if (foreign.length > 0) await step((db) => this.send(db, id));
  }

  /** A row that Holdfast refuses stays, but stops no other. */
  private async send(db: EntityManager, variantId: string): Promise<void> {
    if (!(await allowances(db, [variantId])).has(variantId)) {
      await db.delete(HoldfastItem, { variantId });
    }
    const where = { variantId, kind: CHANGES };
    const rows = await db.find(HoldfastOutbox, { where, order: { id: "ASC" } });
    if (rows.length > 0) await enqueue(db, { kind: "compare" }, [variantId]);
    for (const { id, work } of rows) {
      try {
        await this.deliver(db, variantId, work);
        await db.delete(HoldfastOutbox, { id });
      } catch (error) {
        if (!isDefinite(error)) throw error;
        await postpone(db, { id }, report(`send outbox row ${id}`, error));
      }
    }
  }

  private async deliver(db: EntityManager, variantId: string, work: Work): Promise<void> {
    const { client } = this.holdfast;
    if (work.kind === "delta") {
      const { locationId, delta, key, reason } = work;
      // Without an item, the count at the takeover includes the change.
      if (!(await db.existsBy(HoldfastItem, { variantId, locationId }))) return;
      must(await client.adjust(this.holdfast.item(variantId, locationId), delta, { key, reason }));
    } else if (work.kind === "hold") {
      const { holdId, shipped, sold } = work;
      const hold = await client.getHold(holdId);
      // Holdfast forgets a sale some months after all its units have shipped.
      if (!hold && sold === shipped) return;
      if (!hold) throw new HoldfastError("not-found", `there is no hold ${holdId}`, {});
      if (hold.state === "held") {
        throw new HoldfastError("hold-not-sold", `${holdId} has not followed its cart yet`, {});
      }
      if ((hold.shipped ?? 0) < shipped) must(await client.ship(holdId, { shipped }));
      if (hold.sold <= sold) return;
      // The key names the figure before the return, so a late copy cannot return units twice.
      const key = `return-${holdId}-${hold.sold}`;
      must(await client.returnUnits(holdId, { key, quantity: hold.sold - sold }));
    }
  }

  /** Takes over the variant's new levels, and sends a changed threshold as the allowance. */
  private async configure(db: EntityManager, variantId: string): Promise<void> {
    const allowance = (await allowances(db, [variantId])).get(variantId);
    if (allowance === undefined) return void (await db.delete(HoldfastItem, { variantId }));
    const items = await db.findBy(HoldfastItem, { variantId });
    const reservedAt = await reservations(db, [variantId]);
    for (const { locationId, allowance: sent } of items) {
      const level = { variantId, locationId };
      const wanted = allowance - reservedAt(level);
      const row = await this.holdfast.figures(this.holdfast.item(variantId, locationId));
      if (row.allowance !== wanted) {
        const options = { key: randomUUID(), reason: "out-of-stock threshold" };
        must(await this.holdfast.client.setAllowance(row, wanted, options));
      }
      if (sent !== wanted) await db.update(HoldfastItem, level, { allowance: wanted });
    }
    const isNew = (level: StockLevel) => !items.some((item) => isItemOf(item, level));
    if (!(await db.findBy(StockLevel, { productVariantId: variantId })).some(isNew)) return;
    // Fail before the lock if Holdfast is unreachable: fulfilments would wait for it.
    await this.holdfast.client.getItem(this.holdfast.item(variantId, 0));
    const levels = (await lockLevels(db, [variantId])).filter(isNew);
    await this.send(db, variantId);
    await takeOver(this.holdfast, db, levels, { variantId, allowance });
    await enqueue(db, { kind: "compare" }, [variantId]);
  }
}

function isItemOf(item: HoldfastItem, level: StockLevel): boolean {
  return item.locationId === String(level.stockLocationId);
}
