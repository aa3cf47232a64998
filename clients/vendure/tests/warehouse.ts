/** Another plugin, which writes stock through Vendure's services and adds a translation. */

import { Body, Controller, Post } from "@nestjs/common";
import {
  EventBus,
  I18nService,
  PluginCommonModule,
  RequestContextService,
  StockAdjustment,
  StockLevelService,
  StockMovementEvent,
  VendurePlugin,
} from "@vendure/core";

export interface Write {
  /** `adjustment` also publishes a movement, without a location. */
  way: "service" | "adjustment" | "reservation";
  variant: string;
  location: string;
  units: number;
}

@Controller("warehouse")
class WarehouseController {
  constructor(
    private readonly contexts: RequestContextService,
    private readonly events: EventBus,
    private readonly levels: StockLevelService,
  ) {}

  @Post()
  async write(@Body() { way, variant, location, units }: Write): Promise<void> {
    const ctx = await this.contexts.create({ apiType: "admin" });
    if (way === "reservation") {
      return this.levels.updateStockAllocatedForLocation(ctx, variant, location, units);
    }
    await this.levels.updateStockOnHandForLocation(ctx, variant, location, units);
    if (way === "service") return;
    const movement = new StockAdjustment({ productVariant: { id: variant }, quantity: units });
    await this.events.publish(new StockMovementEvent(ctx, [movement]));
  }
}

@VendurePlugin({
  compatibility: "^3.0.0",
  imports: [PluginCommonModule],
  controllers: [WarehouseController],
})
export default class WarehousePlugin {
  constructor(private readonly i18n: I18nService) {}

  onApplicationBootstrap(): void {
    this.i18n.addTranslation("de", { message: { "holdfast-sold-out": "{name} ist vergriffen." } });
  }
}
