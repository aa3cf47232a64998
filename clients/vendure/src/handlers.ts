/** Turns Vendure's events into outbox rows, in the transaction that makes the change. */

import { Injectable } from "@nestjs/common";
import {
  EventBus,
  GlobalSettingsEvent,
  OrderLineEvent,
  ProductVariantEvent,
  StockAdjustment,
  StockLocationEvent,
  StockMovementEvent,
  Type,
  VendureEvent,
  RequestContext,
} from "@vendure/core";
import { EntityManager, In } from "typeorm";

import { rebalance } from "./claims";
import { Database } from "./database";
import { enqueue, enqueueDelta } from "./outbox";
import { HoldfastItem } from "./tables";
import { Watcher } from "./watcher";

const VARIANTS_MAX = 1_000;

@Injectable()
export class Handlers {
  constructor(
    private readonly database: Database,
    private readonly events: EventBus,
    private readonly watcher: Watcher,
  ) {}

  register(): void {
    this.on(StockMovementEvent, async (db, { stockMovements }) => {
      for (const movement of stockMovements.filter((it) => it instanceof StockAdjustment)) {
        const { productVariant, stockLocation, quantity } = movement;
        const level = { variantId: productVariant.id, locationId: stockLocation.id };
        await enqueueDelta(db, level, quantity, "adjusted in Vendure");
      }
      const ids = stockMovements.map((movement) => movement.productVariant.id);
      await enqueue(db, { kind: "moved" }, ids);
    });
    this.on(OrderLineEvent, async (db, { ctx, order, orderLine }) => {
      if (!order.active) await rebalance(ctx, db, orderLine.id);
    });
    this.on(ProductVariantEvent, async (db, { entity, input }) => {
      // The plugin's own event has no input.
      const ids = input ? entity.map((variant) => variant.id) : [];
      await enqueue(db, { kind: "compare" }, ids);
    });
    this.on(StockLocationEvent, async (db, { type, entity }) => {
      if (type !== "deleted") return;
      // Vendure moves a deleted location's units without a movement, so they are counted again.
      const items = await db.findBy(HoldfastItem, { locationId: String(entity.id) });
      while (items.length > 0) {
        const ids = items.splice(0, VARIANTS_MAX).map((item) => item.variantId);
        await db.delete(HoldfastItem, { variantId: In(ids) });
        await enqueue(db, { kind: "moved" }, ids);
      }
    });
    this.events.ofType(GlobalSettingsEvent).subscribe(() => this.watcher.restart());
  }

  private on<T extends VendureEvent & { ctx: RequestContext }>(
    event: Type<T>,
    handle: (db: EntityManager, event: T) => Promise<void>,
  ): void {
    const handler = (it: T) => this.database.inside(it.ctx, (db) => handle(db, it));
    this.events.registerBlockingEventHandler({ event, id: "holdfast", handler });
  }
}
