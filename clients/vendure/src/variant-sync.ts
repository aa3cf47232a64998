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

import { allowances } from "./catalog";
import { Database, lock, lockLevels, tryLock } from "./database";
import { Holdfast, isDefinite, must, report } from "./holdfast";
import { mirror } from "./mirror";
import { enqueue, postpone } from "./outbox";
import { HoldfastItem, HoldfastOutbox, Work } from "./tables";
import { takeOver } from "./takeover";

const CHANGES = In(["delta", "hold"]);

@Injectable()
export class VariantSync {
  constructor(
    private readonly database: Database,
    private readonly holdfast: Holdfast,
    private readonly events: EventBus,
    private readonly contexts: RequestContextService,
  ) {}

  /** Makes sure before a placement that Holdfast has every committed change of these variants. */
  async prepare(db: EntityManager, ids: string[]): Promise<void> {
    const tracked = await allowances(db, ids);
    const items = await db.findBy(HoldfastItem, { variantId: In(ids) });
    const rows = await db.findBy(HoldfastOutbox, { variantId: In(ids), kind: CHANGES });
    const behind = new Set(rows.flatMap((row) => row.variantId ?? []));
    for (const level of await db.findBy(StockLevel, { productVariantId: In(ids) })) {
      const id = String(level.productVariantId);
      const item = items.find((it) => it.variantId === id && isItemOf(it, level));
      if (item?.allowance !== tracked.get(id)) behind.add(id);
    }
    for (const id of behind) {
      for (const step of ["send", "configure"] as const) {
        await this.database.aside(async (own) => {
          await lock(own, "variant", id);
          await this[step](own, id);
        });
      }
    }
  }

  /** Leaves the variant to another process if that one is at work on it. */
  async run(id: string): Promise<void> {
    // Each step commits by itself, so that a failing one does not repeat the others for ever.
    const step = <T>(task: (db: EntityManager) => Promise<T>) =>
      this.database.aside(async (db) => (await tryLock(db, "variant", id)) && task(db));
    await step((db) => this.send(db, id));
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
    for (const { locationId, allowance: sent } of items) {
      const row = await this.holdfast.figures(this.holdfast.item(variantId, locationId));
      if (row.allowance !== allowance) {
        const options = { key: randomUUID(), reason: "out-of-stock threshold" };
        must(await this.holdfast.client.setAllowance(row, allowance, options));
      }
      if (sent !== allowance)
        await db.update(HoldfastItem, { variantId, locationId }, { allowance });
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
