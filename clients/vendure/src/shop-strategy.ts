/** The stock location strategy that the shop had configured before the plugin wrapped it. */

import { OrderLine, RequestContext, StockLevel, StockLocationStrategy } from "@vendure/core";
import { EntityManager } from "typeorm";

import { tentatively, withLockLimit } from "./database";

/** More units than an order asks for, or a strategy keeps back. */
export const PLENTY = 1_000_000_000;

export class ShopStrategy {
  constructor(readonly it: StockLocationStrategy) {}

  /** Returns the locations from which the request may sell a line, the preferred ones first. */
  async locations(ctx: RequestContext, db: EntityManager, line: OrderLine, quantity: number) {
    const all = (await this.saleableLevels(ctx, db, line)).map((level) => level.stockLocation);
    const ids = all.map((location) => String(location.id));
    if (ids.length < 2) return ids;
    // Vendure 3.8 locks the levels here. The rollback frees them before Holdfast is called.
    const choose = async () => this.it.forAllocation(ctx, all, line, quantity);
    const chosen = await tentatively(
      db,
      () => withLockLimit(db, choose),
      () => false,
    );
    const preferred = chosen.map(({ location }) => String(location.id));
    return [...new Set([...preferred.filter((id) => ids.includes(id)), ...ids])];
  }

  /**
   * Returns the levels whose units the strategy would count as available. If it ignores the
   * levels, the channel's count.
   */
  private async saleableLevels(ctx: RequestContext, db: EntityManager, line: OrderLine) {
    const { productVariantId } = line;
    const levels = await db.find(StockLevel, {
      where: { productVariantId },
      relations: { stockLocation: { channels: true } },
      order: { stockLocation: { createdAt: "ASC", id: "ASC" } },
    });
    const available = async (filled?: StockLevel) => {
      const trial = levels.map((level) => {
        const figures = { stockOnHand: level === filled ? PLENTY : 0, stockAllocated: 0 };
        return new StockLevel({ ...level, ...figures });
      });
      return (await this.it.getAvailableStock(ctx, productVariantId, trial)).stockOnHand;
    };
    const empty = await available();
    const counted: StockLevel[] = [];
    for (const level of levels) if ((await available(level)) > empty) counted.push(level);
    if (counted.length > 0) return counted;
    return levels.filter((it) => it.stockLocation.channels.some(({ id }) => id === ctx.channelId));
  }
}
