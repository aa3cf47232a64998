/**
 * Wraps the methods with which Vendure writes stock levels. They read a level before they write it,
 * and Vendure has no hook that could take the lock first, or that names the target of a transfer.
 */

import { Injectable } from "@nestjs/common";
import {
  StockLevel,
  StockLevelService,
  StockLocationService,
  StockMovementService,
} from "@vendure/core";

import { keyOf, shiftBaseline } from "./baseline";
import { Database, lockLevels } from "./database";
import { deleteLocation } from "./location";
import { enqueue, enqueueDelta } from "./outbox";

@Injectable()
export class StockWriters {
  constructor(
    private readonly database: Database,
    private readonly levels: StockLevelService,
    private readonly locations: StockLocationService,
    private readonly movements: StockMovementService,
  ) {}

  wrap(): void {
    this.wrapAdjustment();
    this.wrapUpdate("updateStockOnHandForLocation");
    this.wrapUpdate("updateStockAllocatedForLocation");
    const remove = this.locations.delete.bind(this.locations);
    this.locations.delete = (ctx, input) =>
      this.database.inside(ctx, (db, ctx) => deleteLocation(db, input, () => remove(ctx, input)));
  }

  private wrapAdjustment(): void {
    const adjust = this.movements.adjustProductVariantStock.bind(this.movements);
    this.movements.adjustProductVariantStock = (ctx, variantId, ...rest) =>
      this.database.inside(ctx, async (db, ctx) => {
        const before = await lockLevels(db, [variantId]);
        const adjustments = await adjust(ctx, variantId, ...rest);
        for (const level of await db.findBy(StockLevel, { productVariantId: variantId })) {
          const delta =
            level.stockOnHand - (before.find(({ id }) => id === level.id) ?? level).stockOnHand;
          if (delta === 0) continue;
          await enqueueDelta(db, keyOf(level), delta, "adjusted in Vendure");
          await shiftBaseline(db, keyOf(level), "stockOnHand", delta);
        }
        return adjustments;
      });
  }

  private wrapUpdate(name: `updateStock${"OnHand" | "Allocated"}ForLocation`): void {
    const update = this.levels[name].bind(this.levels);
    this.levels[name] = (ctx, variantId, ...rest) =>
      this.database.inside(ctx, async (db, ctx) => {
        await lockLevels(db, [variantId]);
        await update(ctx, variantId, ...rest);
        await enqueue(db, { kind: "moved" }, [variantId]);
      });
  }
}
