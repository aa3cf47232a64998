/** The stock location strategy that the shop had configured before the plugin wrapped it. */

import { StockLocationStrategy } from "@vendure/core";

export class ShopStrategy {
  constructor(readonly it: StockLocationStrategy) {}
}
