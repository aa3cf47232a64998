/** Turns Vendure's events into outbox rows, in the transaction that makes the change. */

import { Injectable } from "@nestjs/common";
import {
  EventBus,
  GlobalSettingsEvent,
  OrderEvent,
  OrderLineEvent,
  ProductVariantEvent,
  StockMovementEvent,
  Type,
  VendureEvent,
  RequestContext,
} from "@vendure/core";
import { EntityManager } from "typeorm";

import { Checkout } from "./checkout";
import { rebalance } from "./claims";
import { Database } from "./database";
import { enqueue } from "./outbox";
import { Watcher } from "./watcher";

@Injectable()
export class Handlers {
  constructor(
    private readonly database: Database,
    private readonly checkout: Checkout,
    private readonly events: EventBus,
    private readonly watcher: Watcher,
  ) {}

  register(): void {
    this.on(StockMovementEvent, async (db, { stockMovements }) => {
      const ids = stockMovements.flatMap((movement) => movement.productVariant?.id ?? []);
      await enqueue(db, { kind: "moved" }, ids);
    });
    this.on(OrderLineEvent, async (db, { ctx, order, orderLine }) => {
      if (!order.active) await rebalance(ctx, db, [orderLine.id]);
      else if (order.state === "AddingItems") await this.checkout.releaseUnwanted(ctx, order.id);
    });
    this.on(OrderEvent, async (db, { ctx, type, entity }) => {
      if (type === "deleted") await this.checkout.releaseBasket(ctx, entity.id);
    });
    this.on(ProductVariantEvent, async (db, { entity, input }) => {
      // The plugin's own event has no input.
      const ids = input ? entity.map((variant) => variant.id) : [];
      await enqueue(db, { kind: "compare" }, ids);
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
