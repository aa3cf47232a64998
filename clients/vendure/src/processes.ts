/** The plugin's steps in the state machines of orders and fulfilments. */

import { FulfillmentProcess, Order, OrderProcess, RequestContext } from "@vendure/core";

import { Checkout } from "./checkout";
import { rebalance } from "./claims";
import { Database } from "./database";

/** In these states a checkout is over without a sale. A shop's own states keep the hold. */
const GIVEN_UP = ["AddingItems", "Draft", "Cancelled"];
const PAID = ["PaymentAuthorized", "PaymentSettled"];

const own = new WeakSet<object>();

/** Replaces the steps of an earlier call. */
function around<T extends object>(first: T, processes: T[], last: T): T[] {
  own.add(first).add(last);
  return [first, ...processes.filter((process) => !own.has(process)), last];
}

function isSale(from: string, to: string, order: Order): boolean {
  return PAID.includes(to) && (from === "ArrangingPayment" || order.active);
}

/**
 * Puts a step on each side of the shop's processes. Units are taken after the shop's checks have
 * passed, and kept only if the transition happens, before Vendure allocates them.
 */
export function aroundOrders(processes: OrderProcess<string>[]): OrderProcess<string>[] {
  let checkout: Checkout;
  let database: Database;
  const first: OrderProcess<string> = {
    init(injector) {
      checkout = injector.get(Checkout);
      database = injector.get(Database);
    },
    async onTransitionEnd(from, to, { ctx, order }) {
      if (to === "ArrangingPayment") await checkout.keep(ctx, order.id, "held");
      else if (isSale(from, to, order)) await checkout.keep(ctx, order.id, "sold");
      else if (from !== "Created" && GIVEN_UP.includes(to)) await checkout.release(ctx, order.id);
    },
  };
  const last: OrderProcess<string> = {
    async onTransitionStart(from, to, { ctx, order }) {
      if (to === "ArrangingPayment") return checkout.hold(ctx, order);
      if (isSale(from, to, order)) return checkout.sellPaid(ctx, order);
    },
    async onTransitionEnd(from, to, { ctx, order }) {
      if (to !== "Cancelled" && !PAID.includes(to)) return;
      for (const { id } of order.lines) await database.inside(ctx, (db) => rebalance(ctx, db, id));
    },
  };
  return around(first, processes, last);
}

/** The requests in which Vendure is allocating the units of a cancelled fulfilment again. */
export const reallocating = new WeakSet<RequestContext>();

export function aroundFulfilments(
  processes: FulfillmentProcess<string>[],
): FulfillmentProcess<string>[] {
  let database: Database;
  const first: FulfillmentProcess<string> = {
    init: (injector) => void (database = injector.get(Database)),
    onTransitionEnd(from, to, { ctx }) {
      if (to === "Cancelled") reallocating.add(ctx);
    },
  };
  const last: FulfillmentProcess<string> = {
    async onTransitionEnd(from, to, { ctx, fulfillment }) {
      reallocating.delete(ctx);
      for (const { orderLineId } of fulfillment.lines) {
        await database.inside(ctx, (db) => rebalance(ctx, db, orderLineId));
      }
    },
  };
  return around(first, processes, last);
}
