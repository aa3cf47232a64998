/** A payment provider on a loopback port. It records each charge, whatever Vendure stores. */

import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";

import { listen } from "./processes";

/** The time that a charge takes. */
export const CHARGE_MS = 100;

export class Bank {
  /** The codes of the orders, once for each charge or refund. */
  readonly charged: string[] = [];
  readonly refunded: string[] = [];
  /** Runs after a charge is booked and before it is answered. */
  onCharge: (order: string) => unknown = () => undefined;
  /** A refund fails if this returns false. */
  onRefund: (amount: number) => boolean = () => true;
  private readonly balances = new Map<string, number>();

  private readonly server = createServer((request, response) => {
    const [, verb, order = "", amount] = (request.url ?? "").split("/");
    if (verb === "refund" && !this.onRefund(Number(amount))) return response.writeHead(503).end();
    this.balances.set(order, this.balance(order) + Number(amount) * (verb === "charge" ? 1 : -1));
    (verb === "charge" ? this.charged : this.refunded).push(order);
    const waits = verb === "charge" ? [setTimeout(CHARGE_MS), this.onCharge(order)] : [];
    void Promise.allSettled(waits).then(() => response.end());
  });

  /** Returns its URL. */
  start(): Promise<string> {
    return listen(this.server);
  }

  /** Returns the money that an order's buyer has paid and not got back. */
  balance(code: string): number {
    return this.balances.get(code) ?? 0;
  }
}
