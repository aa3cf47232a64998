/** Works through the outbox. Every Vendure server and worker does so; locks keep them apart. */

import { Injectable } from "@nestjs/common";
import { FindOptionsWhere, IsNull, Not } from "typeorm";

import { Database } from "./database";
import { report } from "./holdfast";
import { OrderSync } from "./order-sync";
import { DUE, PAID, postpone } from "./outbox";
import { pause } from "./pause";
import { HoldfastOutbox } from "./tables";
import { VariantSync } from "./variant-sync";

const POLL_MS = 250;
const ROWS_MAX = 200;
/** For each queue. Stock work takes half of the plugin's connections; paid orders use Vendure's. */
const TASKS_MAX = 3;

interface Queue {
  kind: FindOptionsWhere<HoldfastOutbox>["kind"];
  sendOrder: (id: string) => Promise<void>;
}

@Injectable()
export class Sender {
  /** The orders and variants that have a running task. */
  private readonly busy = new Set<string>();

  constructor(
    private readonly database: Database,
    private readonly orders: OrderSync,
    private readonly variants: VariantSync,
  ) {}

  /** Paid orders have their own queue, so that a silent payment provider delays no stock work. */
  async run(stop: AbortSignal): Promise<void> {
    await Promise.all([
      this.poll({ kind: PAID, sendOrder: (id) => this.orders.finish(id) }, stop),
      this.poll({ kind: Not(PAID), sendOrder: (id) => this.orders.undo(id) }, stop),
    ]);
  }

  /** Goes on reading rows while a slow task runs. */
  private async poll(queue: Queue, stop: AbortSignal): Promise<void> {
    const tasks = new Set<Promise<unknown>>();
    while (!stop.aborted) {
      for (const [subject, row] of await this.due(queue)) {
        if (stop.aborted || this.busy.has(subject)) continue;
        this.busy.add(subject);
        const task = this.send(queue, row)
          .catch((error) => report(`postpone the changes of ${subject}`, error))
          .finally(() => {
            this.busy.delete(subject);
            tasks.delete(task);
          });
        tasks.add(task);
        if (tasks.size >= TASKS_MAX) await Promise.race(tasks);
      }
      await pause(POLL_MS, stop);
    }
    await Promise.all(tasks);
  }

  /** Returns one due row for each order or variant. */
  private async due({ kind }: Queue): Promise<Map<string, HoldfastOutbox>> {
    try {
      const rows = await this.database.outside.find(HoldfastOutbox, {
        where: { kind, dueAt: DUE },
        // Orders come first: a takeover of the whole catalogue must not delay a release.
        order: { orderId: { direction: "ASC", nulls: "LAST" }, dueAt: "ASC" },
        take: ROWS_MAX,
      });
      return new Map(rows.map((row) => [subjectOf(row), row]));
    } catch (error) {
      report("read the outbox", error);
      return new Map();
    }
  }

  private async send({ kind, sendOrder }: Queue, row: HoldfastOutbox): Promise<void> {
    const { orderId, variantId } = row;
    try {
      if (orderId) await sendOrder(orderId);
      else if (variantId) await this.variants.run(variantId);
    } catch (error) {
      const text = report(`send the changes of ${subjectOf(row)}, and will try again`, error);
      const rows = orderId ? { orderId } : { variantId: String(variantId), orderId: IsNull() };
      await postpone(this.database.outside, { ...rows, kind, dueAt: DUE }, text);
    }
  }
}

function subjectOf({ orderId, variantId }: HoldfastOutbox): string {
  return orderId ? `order ${orderId}` : `variant ${variantId}`;
}
