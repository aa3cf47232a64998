/** Notices stock levels that differ from Holdfast, and writes an outbox row for their variants. */

import { Injectable } from "@nestjs/common";
import { Logger, StockLevel } from "@vendure/core";
import { In, MoreThan } from "typeorm";

import { drifts, keyOf, reservations } from "./baseline";
import { allowances } from "./catalog";
import { Database } from "./database";
import { Holdfast, LOG, report } from "./holdfast";
import { asLevel, isSameLevel } from "./mirror";
import { batches, enqueue } from "./outbox";
import { pause } from "./pause";
import { HoldfastItem, HoldfastOutbox } from "./tables";

const LEVELS_MAX = 500;
/** During a sale, one row then stands for many events. */
const EVENTS_PAUSE_MS = 250;
const RETRY_MS = 5_000;
/** Bounds how long Holdfast lags behind plain SQL. A checkout does not wait for the scan. */
const SCAN_MS = 5_000;

@Injectable()
export class Watcher {
  private round = new AbortController();

  constructor(
    private readonly database: Database,
    private readonly holdfast: Holdfast,
  ) {}

  /** Compares all levels, then follows events. It begins again after a gap, and needs no cursor. */
  async run(stop: AbortSignal): Promise<void> {
    stop.addEventListener("abort", () => this.restart());
    while (!stop.aborted) {
      this.round = new AbortController();
      const { signal } = this.round;
      try {
        const { next } = await this.holdfast.client.request("GET", "/v1/events?after=now");
        await this.compareAll(signal);
        await this.follow(next as string, signal);
      } catch (error) {
        report("follow Holdfast's stock, and will try again", error);
        await pause(RETRY_MS, signal);
      }
    }
  }

  /** Looks for levels that were written without Vendure's services. */
  async scan(stop: AbortSignal): Promise<void> {
    const db = this.database.outside;
    while (!stop.aborted) {
      try {
        for (const ids of batches((await drifts(db)).map((drift) => drift.variantId))) {
          const rows = await db.findBy(HoldfastOutbox, { variantId: In(ids), kind: "compare" });
          const queued = new Set(rows.map((row) => row.variantId));
          const fresh = ids.filter((id) => !queued.has(id));
          await enqueue(db, { kind: "compare" }, fresh);
        }
      } catch (error) {
        report("look for changed stock levels, and will try again", error);
      }
      await pause(SCAN_MS, stop);
    }
  }

  /** Compares all levels again. */
  restart(): void {
    this.round.abort();
  }

  private async follow(after: string, signal: AbortSignal): Promise<void> {
    const feed = this.holdfast.client.events({ after, types: ["stock.changed"], signal });
    for await (const { events } of feed.pages()) {
      const ids = events.flatMap(({ subject }) => this.holdfast.variantOf(subject) ?? []);
      if (ids.length === 0) continue;
      const items = await this.database.outside.findBy(HoldfastItem, { variantId: In(ids) });
      const variantIds = items.map((item) => item.variantId);
      await enqueue(this.database.outside, { kind: "compare" }, variantIds);
      await pause(EVENTS_PAUSE_MS, signal);
    }
  }

  private async compareAll(signal: AbortSignal): Promise<void> {
    const db = this.database.outside;
    let count = 0;
    for (let last: StockLevel | undefined; !signal.aborted;) {
      const levels = await db.find(StockLevel, {
        where: last ? { id: MoreThan(last.id) } : {},
        order: { id: "ASC" },
        take: LEVELS_MAX,
      });
      if (!(last = levels.at(-1))) break;
      const ids = (await this.differing(levels)).map((level) => level.productVariantId);
      await enqueue(db, { kind: "compare" }, ids);
      count += ids.length;
    }
    if (count === 0) return;
    Logger.info(`Bringing ${count} stock levels in step; holdfast_outbox has the rest`, LOG);
  }

  private async differing(levels: StockLevel[]): Promise<StockLevel[]> {
    const db = this.database.outside;
    const ids = levels.map((level) => String(level.productVariantId));
    const tracked = await allowances(db, ids);
    const items = await db.findBy(HoldfastItem, { variantId: In(ids) });
    const reservedAt = await reservations(db, ids);
    const names = items.map((item) => this.holdfast.item(item.variantId, item.locationId));
    const stock = await this.holdfast.client.stock(names);
    return levels.filter((level) => {
      const name = this.holdfast.item(level.productVariantId, level.stockLocationId);
      const allowance = tracked.get(String(level.productVariantId));
      const row = stock.get(name);
      if (!row) return allowance !== undefined;
      const reserved = reservedAt(keyOf(level));
      if (allowance === undefined || row.allowance !== allowance - reserved) return true;
      return !isSameLevel(asLevel(row, 0, reserved), level);
    });
  }
}
