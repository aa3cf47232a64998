/**
 * Wraps the methods with which Vendure writes stock levels. They read a level before they write it,
 * and Vendure has no hook that could take the lock first, or that names the target of a transfer.
 */

import { Injectable } from "@nestjs/common";
import {
  ID,
  RequestContext,
  StockLevelService,
  StockLocationService,
  StockMovementService,
} from "@vendure/core";
import { EntityManager } from "typeorm";

import { shiftBaseline } from "./baseline";
import { Database } from "./database";
import { lockLevels } from "./level-locks";
import { deleteLocation } from "./location";
import { enqueue, enqueueDelta } from "./outbox";
import { isCounting } from "./shelf";

@Injectable()
export class StockWriters {
  constructor(
    private readonly database: Database,
    private readonly levels: StockLevelService,
    private readonly locations: StockLocationService,
    private readonly movements: StockMovementService,
  ) {}

  wrap(): void {
    const { levels, locations, movements } = this;
    const adjust = movements.adjustProductVariantStock.bind(movements);
    movements.adjustProductVariantStock = (ctx, variantId, ...rest) =>
      this.locked(ctx, variantId, (db, ctx) => adjust(ctx, variantId, ...rest));

    const updateOnHand = levels.updateStockOnHandForLocation.bind(levels);
    levels.updateStockOnHandForLocation = (ctx, variantId, locationId, change) =>
      this.locked(ctx, variantId, async (db, own) => {
        await updateOnHand(own, variantId, locationId, change);
        if (change === 0 || isCounting(ctx)) return;
        const key = { variantId: String(variantId), locationId: String(locationId) };
        await enqueueDelta(db, key, change, "adjusted in Vendure");
        await shiftBaseline(db, key, "stockOnHand", change);
      });

    const updateAllocated = levels.updateStockAllocatedForLocation.bind(levels);
    levels.updateStockAllocatedForLocation = (ctx, variantId, ...rest) =>
      this.locked(ctx, variantId, async (db, ctx) => {
        await updateAllocated(ctx, variantId, ...rest);
        await enqueue(db, { kind: "moved" }, [variantId]);
      });

    const remove = locations.delete.bind(locations);
    locations.delete = (ctx, input) =>
      this.database.inside(ctx, (db, ctx) => deleteLocation(db, input, () => remove(ctx, input)));
  }

  private locked<T>(
    ctx: RequestContext,
    variantId: ID,
    task: (db: EntityManager, ctx: RequestContext) => Promise<T>,
  ): Promise<T> {
    return this.database.inside(ctx, async (db, ctx) => {
      await lockLevels(db, [variantId]);
      return task(db, ctx);
    });
  }
}
