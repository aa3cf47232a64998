/** The plugin's steps in the state machines of orders, payments and fulfilments. */

import {
  FulfillmentProcess,
  Order,
  OrderInterceptor,
  OrderProcess,
  PaymentProcess,
} from "@vendure/core";

import { Checkout } from "./checkout";
import { NOT_FULFILLED, rebalance } from "./claims";
import { checkingPaidOrder, isWebhook, reallocating } from "./context";
import { Database } from "./database";
import { lockLines } from "./level-locks";
import { Mollie } from "./mollie";
import { Transitions } from "./transitions";

/** In these states a checkout is over without a sale. A shop's own states keep the hold. */
const GIVEN_UP = ["AddingItems", "Draft", "Cancelled"];
const PAID = ["PaymentAuthorized", "PaymentSettled"];

const own = new WeakSet<object>();

/** Replaces the steps of an earlier call. */
function around<T extends object>(first: T, processes: T[], last: T): T[] {
  own.add(first).add(last);
  return [first, ...processes.filter((process) => !own.has(process)), last];
}

function isGivingUp(from: string, to: string): boolean {
  return from !== "Created" && GIVEN_UP.includes(to);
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
  let transitions: Transitions;
  const first: OrderProcess<string> = {
    init(injector) {
      checkout = injector.get(Checkout);
      database = injector.get(Database);
      transitions = injector.get(Transitions);
    },
    onTransitionStart(from, to, { ctx }) {
      checkingPaidOrder.set(ctx, to === "ArrangingPayment" && isWebhook(ctx));
    },
    async onTransitionEnd(from, to, { ctx, order }) {
      if (to === "ArrangingPayment") await transitions.entered(ctx, order);
      else if (isSale(from, to, order)) await checkout.keep(ctx, order.id, "sold");
      else if (isGivingUp(from, to)) await checkout.release(ctx, order.id);
    },
  };
  const last: OrderProcess<string> = {
    async onTransitionStart(from, to, { ctx, order }) {
      checkingPaidOrder.set(ctx, false);
      if (to === "ArrangingPayment") return transitions.enter(ctx, order);
      if (isSale(from, to, order)) return transitions.sell(ctx, order);
      if (isGivingUp(from, to)) return transitions.leave(ctx, order, to);
    },
    async onTransitionEnd(from, to, { ctx, order }) {
      if (to !== "Cancelled" && !PAID.includes(to)) return;
      const lineIds = order.lines.map((line) => line.id);
      await database.inside(ctx, (db) => rebalance(ctx, db, lineIds));
    },
  };
  return around(first, processes, last);
}

/** Vendure publishes no event when it empties a basket. */
export function aroundBaskets(interceptors: OrderInterceptor[]): OrderInterceptor[] {
  let checkout: Checkout;
  const first: OrderInterceptor = { init: (injector) => void (checkout = injector.get(Checkout)) };
  const last: OrderInterceptor = {
    willRemoveItemFromOrder: (ctx, order) => checkout.releaseBasket(ctx, order.id),
  };
  return around(first, interceptors, last);
}

export function aroundPayments(processes: PaymentProcess<string>[]): PaymentProcess<string>[] {
  let transitions: Transitions;
  const first: PaymentProcess<string> = {
    init(injector) {
      transitions = injector.get(Transitions);
      injector.get(Mollie).wrap(injector);
    },
  };
  const last: PaymentProcess<string> = {
    async onTransitionStart(from, to, { ctx, order, payment }) {
      if (from !== "Created" || order.state !== "ArrangingPayment") return;
      if (to === "Settled" || to === "Authorized")
        return transitions.record(ctx, order, payment, to);
    },
  };
  return around(first, processes, last);
}

export function aroundFulfilments(
  processes: FulfillmentProcess<string>[],
): FulfillmentProcess<string>[] {
  let database: Database;
  const first: FulfillmentProcess<string> = {
    init: (injector) => void (database = injector.get(Database)),
    async onTransitionEnd(from, to, { ctx, fulfillment }) {
      reallocating.set(ctx, to === "Cancelled");
      if (!NOT_FULFILLED.includes(from) && !NOT_FULFILLED.includes(to)) return;
      await database.inside(ctx, (db) => lockLines(db, fulfillment.lines));
    },
  };
  const last: FulfillmentProcess<string> = {
    async onTransitionEnd(from, to, { ctx, fulfillment }) {
      reallocating.set(ctx, false);
      const lineIds = fulfillment.lines.map((line) => line.orderLineId);
      await database.inside(ctx, (db) => rebalance(ctx, db, lineIds));
    },
  };
  return around(first, processes, last);
}
