/** Wraps the methods that change several variants in the caller's order, to lock them all first. */

import { Injectable } from "@nestjs/common";
import { IllegalOperationError, Order, OrderModifier, ProductVariantService } from "@vendure/core";
import { EntityManager } from "typeorm";

import { UNAVAILABLE } from "./checkout";
import { Database } from "./database";
import { report } from "./holdfast";
import { lockLevels, lockLines } from "./level-locks";
import { VariantSync } from "./variant-sync";

type Modification = Parameters<OrderModifier["modifyOrder"]>[1];

@Injectable()
export class BulkWriters {
  constructor(
    private readonly database: Database,
    private readonly modifier: OrderModifier,
    private readonly sync: VariantSync,
    private readonly variants: ProductVariantService,
  ) {}

  /** A caller without a transaction stays without one, and never has two locks at once. */
  wrap(): void {
    const { database, modifier, variants } = this;
    const update = variants.update.bind(variants);
    variants.update = async (ctx, inputs) => {
      const ids = inputs
        .filter((it) => it.stockOnHand != null || it.stockLevels)
        .map((it) => it.id);
      await database.inside(ctx, (db) => lockLevels(db, ids));
      return update(ctx, inputs);
    };

    const cancel = modifier.cancelOrderByOrderLines.bind(modifier);
    modifier.cancelOrderByOrderLines = async (ctx, input, lines) => {
      await database.inside(ctx, (db) => lockLines(db, lines));
      return cancel(ctx, input, lines);
    };

    const modify = modifier.modifyOrder.bind(modifier);
    modifier.modifyOrder = async (ctx, input, order) => {
      if (order.state === "Modifying") {
        await database.inside(ctx, (db) => this.lockModified(db, input, order));
      }
      return modify(ctx, input, order);
    };
  }

  private async lockModified(db: EntityManager, input: Modification, order: Order): Promise<void> {
    const adjusted = input.adjustOrderLines ?? [];
    const raised = order.lines.filter(({ id, quantity }) =>
      adjusted.some((it) => String(it.orderLineId) === String(id) && it.quantity > quantity),
    );
    const wanted = [...raised, ...(input.addItems ?? [])].map((it) => String(it.productVariantId));
    // A takeover locks the levels in its own transaction, so it must come first.
    await this.sync.prepare(db, wanted).catch((error) => {
      report(`allocate units to order ${order.code}`, error);
      throw new IllegalOperationError(UNAVAILABLE);
    });
    await lockLines(db, adjusted, wanted);
  }
}
