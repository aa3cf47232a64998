/** Works through the outbox. Every Vendure server and worker does so; locks keep them apart. */

import { Injectable } from "@nestjs/common";
import { IsNull } from "typeorm";

import { Database } from "./database";
import { report } from "./holdfast";
import { OrderSync } from "./order-sync";
import { DUE, postpone } from "./outbox";
import { pause } from "./pause";
import { HoldfastOutbox } from "./tables";
import { VariantSync } from "./variant-sync";

const POLL_MS = 250;
const ROWS_MAX = 200;
/** Leaves half of the plugin's connections to checkouts. */
const TASKS_MAX = 3;

@Injectable()
export class Sender {
  constructor(
    private readonly database: Database,
    private readonly orders: OrderSync,
    private readonly variants: VariantSync,
  ) {}

  async run(stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      try {
        const rows = await this.database.outside.find(HoldfastOutbox, {
          where: { dueAt: DUE },
          // Orders come first: a takeover of the whole catalogue must not delay a refund.
          order: { orderId: { direction: "ASC", nulls: "LAST" }, dueAt: "ASC" },
          take: ROWS_MAX,
        });
        const subject = (row: HoldfastOutbox) => row.orderId ?? `variant ${row.variantId}`;
        const queue = [...new Map(rows.map((row) => [subject(row), row])).values()];
        const task = async () => {
          for (let row; !stop.aborted && (row = queue.shift());) await this.send(row);
        };
        await Promise.all(Array.from({ length: TASKS_MAX }, task));
      } catch (error) {
        report("read the outbox", error);
      }
      await pause(POLL_MS, stop);
    }
  }

  private async send({ orderId, variantId }: HoldfastOutbox): Promise<void> {
    try {
      if (orderId) await this.orders.run(orderId);
      else if (variantId) await this.variants.run(variantId);
    } catch (error) {
      const subject = orderId ? `order ${orderId}` : `variant ${variantId}`;
      const text = report(`send the changes of ${subject}, and will try again`, error);
      const rows = orderId ? { orderId } : { variantId: String(variantId), orderId: IsNull() };
      await postpone(this.database.outside, { ...rows, dueAt: DUE }, text);
    }
  }
}
