/** A payment provider on a loopback port. It records each charge, whatever Vendure stores. */

import { once } from "node:events";
import { createServer } from "node:http";
import { AddressInfo } from "node:net";
import { setTimeout } from "node:timers/promises";

/** The time that a charge takes. */
export const CHARGE_MS = 100;

export class Bank {
  /** The codes of the orders, once for each charge or refund. */
  readonly charged: string[] = [];
  readonly refunded: string[] = [];
  /** Runs after a charge is booked and before it is answered. */
  onCharge: (order: string) => unknown = () => undefined;

  private readonly server = createServer((request, response) => {
    const [, verb, order = ""] = (request.url ?? "").split("/");
    (verb === "charge" ? this.charged : this.refunded).push(order);
    const waits = verb === "charge" ? [setTimeout(CHARGE_MS), this.onCharge(order)] : [];
    void Promise.allSettled(waits).then(() => response.end());
  });

  /** Returns its URL. */
  async start(): Promise<string> {
    await once(this.server.listen(0, "127.0.0.1").unref(), "listening");
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }
}
