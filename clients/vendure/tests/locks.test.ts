/** Requests that lock the levels of two variants, each against a payment for both. */

import assert from "node:assert/strict";

import { Order } from "../example/api";
import { lockOf, repeated, shop, the } from "./fixture";

/** Returns a paid order whose first line has the later variant. */
async function buyBackwards(a: string, b: string, metadata = {}): Promise<Order> {
  const buyer = await (await the.buyer({ [b]: 2 })).fill({ [a]: 2 });
  await buyer.moveTo("ArrangingPayment");
  return buyer.pay(metadata);
}

interface Rival {
  /** Returns a request that names `b` before `a`. */
  prepare(a: string, b: string): Promise<() => Promise<unknown>>;
  /** The units on hand and allocated of each variant, after that request and the payment. */
  ends: [number, number];
}

const RIVALS: Record<string, Rival> = {
  "a bulk update": {
    prepare(a, b) {
      const counts = [b, a].map((id) => ({ id, stockOnHand: 9 }));
      return Promise.resolve(() => shop.admin.updateVariants(counts));
    },
    ends: [9, 1],
  },
  "a fulfilment": {
    async prepare(a, b) {
      const order = await buyBackwards(a, b);
      return () => shop.admin.fulfil(order, [2, 2]);
    },
    ends: [7, 1],
  },
  "a cancellation": {
    async prepare(a, b) {
      const order = await buyBackwards(a, b);
      await shop.admin.fulfil(order, 2);
      return () => shop.admin.cancel(order);
    },
    ends: [9, 1],
  },
  "a modification": {
    async prepare(a, b) {
      const order = await buyBackwards(a, b);
      await shop.admin.moveTo(order, "Modifying");
      return () => shop.admin.modify(order, [3, 3]);
    },
    ends: [9, 4],
  },
};

async function payingBuyer() {
  const [a, b] = [await shop.admin.createVariant(9), await shop.admin.createVariant(9)];
  const buyer = await the.enter({ [a]: 1, [b]: 1 });
  const pay = async () => assert.equal((await buyer.pay()).state, "PaymentSettled");
  return { a, b, pay };
}

for (const [name, rival] of Object.entries(RIVALS)) {
  repeated(`${name} takes its locks in the common order`, async () => {
    const { a, b, pay } = await payingBuyer();
    // Unlike a payment, this transaction keeps its first lock while it waits.
    const inOrder = () => the.sql.query(`${lockOf(a)}; ${lockOf(b)}`);
    await the.overlap(b, [await rival.prepare(a, b), pay, inOrder]);
    for (const variant of [a, b]) await the.agree(variant, ...rival.ends);
  });
}

repeated("a payment gives way to a system that takes its locks in another order", async () => {
  const { a, b, pay } = await payingBuyer();
  await the.overlap(b, [() => the.sql.query(`${lockOf(b)}; ${lockOf(a)}`), pay]);
  for (const variant of [a, b]) await the.agree(variant, 9, 1);
});

repeated("a capture and a dispatch need no locks of levels", async () => {
  const { a, b } = await payingBuyer();
  const order = await buyBackwards(a, b, { authorizeOnly: true });
  const parcel = await shop.admin.fulfil(order, [2, 2]);
  await the.whileLocked(lockOf(a), () =>
    shop.admin.must(`mutation { settlePayment(id: ${order.payments[0]?.id}) { __typename }
      transitionFulfillmentToState(id: ${parcel}, state: "Shipped") { __typename } }`),
  );
  assert.equal((await shop.admin.order(order.id)).state, "Shipped");
});

repeated("a modification's locks do not stop the takeover of a variant that it adds", async () => {
  const order = await the.buy({ [await shop.admin.createVariant(1)]: 1 });
  await shop.admin.moveTo(order, "Modifying");
  const added = await the.withoutSender(async () => {
    const id = await shop.admin.createVariant(1);
    await shop.admin.must(`mutation { modifyOrder(input: { orderId: ${order.id}, dryRun: false,
      addItems: [{ productVariantId: ${id}, quantity: 1 }] }) { __typename } }`);
    return id;
  });
  await the.agree(added, 1, 1);
});
