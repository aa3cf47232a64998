/** Checkouts, fulfilments and kills, with payments by card. The tests run in this order. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { until } from "../example/processes";
import { HoldfastPlugin } from "../src";
import { shop, the } from "./fixture";

test("a wrong option is named", () => {
  assert.throws(() => HoldfastPlugin.init({ nodes: "" }), /set "nodes"/);
  const nodes = shop.cluster.urls;
  assert.throws(() => HoldfastPlugin.init({ nodes, holdMs: 15 }), /"holdMs" must be/);
  assert.throws(() => HoldfastPlugin.init({ nodes, ...{ holdMS: 1 } }), /no option "holdMS"/);
});

test("of 200 buyers for 20 units, 20 are charged although the leader is killed", async () => {
  const variant = await shop.admin.createVariant(20);
  await the.agree(variant, 20, 0);
  const buyers = await shop.buyers(200, { [variant]: 1 });
  const refunds = shop.bank.refunded.length;
  const killed = the.duringCharge(() => shop.cluster.killLeader(`vendure/${variant}/1`));
  await Promise.all(
    buyers.map(async (buyer) => {
      // A buyer who is asked to try again does so.
      let moved = await buyer.moveTo("ArrangingPayment");
      while (moved.transitionError?.includes("try again")) {
        moved = await buyer.moveTo("ArrangingPayment");
      }
      if (moved.errorCode) return assert.match(moved.transitionError ?? "", /stock of Mug/);
      await until("a payment is accepted", async () => !(await buyer.pay()).errorCode);
      await the.reaches(buyer.order, "PaymentSettled");
    }),
  );
  await killed;
  assert.equal(shop.charges(buyers), 20);
  assert.equal(shop.bank.refunded.length, refunds);
  await the.agree(variant, 20, 20);
  await shop.cluster.recover();
  await shop.cluster.call("audit");
});

test("shipping, cancelling and counts leave equal figures", async () => {
  const { admin } = shop;
  const variant = await admin.createVariant(10);
  const order = await the.buy({ [variant]: 4 });
  await the.agree(variant, 10, 4);
  await admin.fulfil(order, 1);
  await the.agree(variant, 9, 3);
  await admin.cancel(order, 1);
  await the.agree(variant, 9, 2);
  await admin.updateVariant(variant, { stockOnHand: 7 });
  await the.agree(variant, 7, 2);
  await the.client.count(await the.stock(variant), 1, { key: "stock-take", reason: "count" });
  await the.agree(variant, 1, 2);
  assert.deepEqual(await admin.level(variant), { stockOnHand: 1, stockAllocated: 2 });
  await admin.cancel(order);
  await the.agree(variant, 2, 0);
});

test("the units of a cancelled fulfilment stay with their order", async () => {
  const { admin } = shop;
  const variant = await admin.createVariant(3);
  const order = await the.buy({ [variant]: 3 });
  const parcel = await admin.fulfil(order, 3);
  await the.agree(variant, 0, 0);
  await admin.cancelFulfilment(parcel);
  await the.agree(variant, 3, 3, { parked: 3 });
  const second = await admin.fulfil(order, 1);
  await the.agree(variant, 2, 2, { parked: 2 });
  await admin.cancel(order);
  await the.agree(variant, 3, 0);
  await admin.cancelFulfilment(second);
  await the.agree(variant, 3, 0);
});

test("a modification takes and gives back units, and its dry run keeps none", async () => {
  const { admin } = shop;
  const variant = await admin.createVariant(5);
  const order = await the.buy({ [variant]: 2 });
  await admin.moveTo(order, "Modifying");
  await admin.modify(order, 5, true);
  await the.agree(variant, 5, 2);
  await admin.modify(order, 5, true);
  await admin.modify(order, 5);
  await the.agree(variant, 5, 5);
  await admin.modify(order, 1);
  await the.agree(variant, 5, 1);

  const rival = await the.buyer({ [variant]: 4 });
  await rival.moveTo("ArrangingPayment");
  await assert.rejects(admin.modify(order, 2), /Too few units/);
  await rival.moveTo("AddingItems");
  await the.agree(variant, 5, 1);
});

test("a threshold becomes the allowance, and an untracked variant has no item", async () => {
  const threshold = { useGlobalOutOfStockThreshold: false, outOfStockThreshold: -2 };
  const variant = await shop.admin.createVariant(1, threshold);
  const untracked = await shop.admin.createVariant(0, { trackInventory: "FALSE" });
  const buyers = await shop.buyers(6, { [variant]: 1, [untracked]: 9 });
  await Promise.all(buyers.map((buyer) => buyer.checkOut()));
  assert.equal(shop.charges(buyers), 3);
  await shop.admin.updateVariant(variant, { outOfStockThreshold: -3 });
  await the.buy({ [variant]: 1 });
  await the.agree(variant, 1, 4);
  assert.equal(await the.client.getItem(`vendure/${untracked}/1`), undefined);
});

test("an order of more lines than a cart has is held whole or not at all", async () => {
  const variants: string[] = [];
  while (variants.length < 34) variants.push(await shop.admin.createVariant(1));
  const [first = "", last = ""] = [variants[0], variants[33]];
  const buyer = await the.buyer(Object.fromEntries(variants.map((id) => [id, 1])));
  const rival = await the.buyer({ [last]: 1 });
  await rival.moveTo("ArrangingPayment");
  assert.match((await buyer.checkOut()).transitionError ?? "", /insufficient stock/);
  await the.agree(first, 1, 0);
  await rival.moveTo("AddingItems");
  await the.agree(last, 1, 0);
  const order = await buyer.checkOut();
  for (const variant of [first, variants[32] ?? "", last]) await the.agree(variant, 1, 1);
  await shop.admin.cancel(order);
  for (const variant of [first, variants[32] ?? "", last]) await the.agree(variant, 1, 0);
});

test("a line that spans two locations ships from both", async () => {
  const { admin } = shop;
  const id = await admin.createLocation();
  const variant = await admin.createVariant(2);
  await admin.updateVariant(variant, { stockLevels: [{ stockLocationId: id, stockOnHand: 5 }] });
  const order = await the.buy({ [variant]: 4 });
  await the.agree(variant, 5, 2, { location: id });
  await admin.fulfil(order, 1);
  await admin.fulfil(order, 2);
  await admin.cancel(order, 1);
  await the.agree(variant, 0, 0);
  await the.agree(variant, 4, 0, { location: id });
  await admin.deleteLocation(id, "1");
  await the.agree(variant, 4, 0);
});

test("a payment that rolls back after its confirm strands no unit", async () => {
  const variant = await shop.admin.createVariant(1);
  const buyer = await the.buyer({ [variant]: 1 });
  await buyer.moveTo("ArrangingPayment");
  const rule = `CHECK ("productVariantId" != ${variant}) NOT VALID`;
  await the.sql.query(`ALTER TABLE stock_movement ADD CONSTRAINT broken ${rule}`);
  await assert.rejects(buyer.pay(), /broken/);
  await the.sql.query("ALTER TABLE stock_movement DROP CONSTRAINT broken");
  await the.agree(variant, 1, 0);
  assert.equal((await the.holds(variant, "returned")).length, 1);
  assert.equal((await buyer.pay()).state, "PaymentSettled");
  await the.agree(variant, 1, 1);
});

test("without Holdfast nobody is charged, and a paid order is completed later", async () => {
  const variant = await shop.admin.createVariant(3);
  const [paying, holding, late] = await shop.buyers(3, { [variant]: 1 });
  assert(paying && holding && late);
  const crowd = [await the.buyer({ [variant]: 1 }), await the.buyer({ [variant]: 1 })];
  await Promise.all([paying, holding].map((buyer) => buyer.moveTo("ArrangingPayment")));
  // Earlier outages have logged the same messages.
  for (const server of shop.servers) server.output = "";
  const stopped = the.duringCharge(() => the.stopHoldfast());
  assert.equal((await paying.pay()).state, "ArrangingPayment");
  await stopped;
  const [payment, move] = await Promise.all([holding.pay(), late.moveTo("ArrangingPayment")]);
  assert.equal(payment.errorCode, "INELIGIBLE_PAYMENT_METHOD_ERROR");
  assert.match(move.transitionError ?? "", /cannot be reserved at the moment/);
  assert.match(shop.servers[0]?.output ?? "", /run `holdfast status`/);
  assert.equal(shop.charges([holding, late]), 0);
  // Of two checkouts on one server, only one waits.
  await Promise.all(crowd.map((buyer) => buyer.moveTo("ArrangingPayment")));
  const log = () => shop.servers[0]?.output ?? "";
  await until("one is refused at once", () => log().includes("another checkout is waiting"));
  await the.buyer({ [variant]: 1 });

  await shop.cluster.recover();
  await the.reaches(paying.order, "PaymentSettled");
  assert.equal((await holding.pay()).state, "PaymentSettled");
  await the.agree(variant, 3, 2);
});

test("a paid order that is cancelled while Holdfast is unreachable is refunded", async () => {
  const variant = await shop.admin.createVariant(1);
  const buyer = await the.buyer({ [variant]: 1 });
  await buyer.moveTo("ArrangingPayment");
  await Promise.all([the.duringCharge(() => the.stopHoldfast()), buyer.pay()]);
  assert.equal((await buyer.moveTo("Cancelled")).state, "Cancelled");
  await shop.cluster.recover();
  await the.agree(variant, 1, 0);
  assert.equal(shop.bank.refunded.filter((code) => code === buyer.order.code).length, 1);
});

test("killed servers lose no outbox row, and strand no sale", async () => {
  const { admin } = shop;
  const [variant, other] = [await admin.createVariant(10), await admin.createVariant(1)];
  const order = await the.buy({ [variant]: 4 });
  const buyer = await the.buyer({ [other]: 1 }, 1);
  await buyer.moveTo("ArrangingPayment");
  // This lock stops the payment between its confirm and its commit.
  const blocker = await the.sql.connect();
  await blocker.query("BEGIN");
  await blocker.query(`SELECT FROM stock_level WHERE "productVariantId" = ${other} FOR UPDATE`);
  const lost = assert.rejects(buyer.pay());
  await until("the unit is sold", async () => (await the.stock(other)).sold === 1);

  await the.stopHoldfast();
  await admin.fulfil(order, 2);
  await admin.cancel(order, 1);
  await admin.updateVariant(variant, { stockOnHand: 20 });
  await Promise.all(shop.servers.map((server) => server.kill()));
  await lost;
  blocker.release(true);
  await shop.cluster.recover();
  assert.equal((await the.stock(variant)).on_hand, 10);

  // The next tests need holds that expire.
  const brief = { nodes: shop.cluster.urls, holdMs: 1_000, paymentMs: 1_000 };
  await Promise.all([shop.startServer(0), shop.startServer(1, { holdfast: brief })]);
  await the.agree(variant, 20, 1);
  await the.agree(other, 1, 0);
});

const expiry = (variant: string) =>
  until("the hold expires", async () => (await the.stock(variant)).held === 0);

test("an expired hold is never charged if its units are gone, and renewed if not", async () => {
  const variant = await shop.admin.createVariant(1);
  const buyer = await the.buyer({ [variant]: 1 }, 1);
  assert.equal((await buyer.moveTo("ArrangingPayment")).state, "ArrangingPayment");
  await expiry(variant);
  const rival = await the.buy({ [variant]: 1 });
  assert.equal((await buyer.pay()).errorCode, "INELIGIBLE_PAYMENT_METHOD_ERROR");
  assert.equal(shop.charges([buyer]), 0);
  await shop.admin.cancel(rival);
  buyer.url = `${shop.url(0)}/shop-api`;
  assert.equal((await buyer.pay()).state, "PaymentSettled");
  await the.agree(variant, 1, 1);
});

test("a hold that is about to expire is extended before the payment", async () => {
  const variant = await shop.admin.createVariant(1);
  const buyer = await the.buyer({ [variant]: 1 }, 1);
  await buyer.moveTo("ArrangingPayment");
  buyer.url = `${shop.url(0)}/shop-api`;
  const checked = the.duringCharge(async () => {
    const [hold] = await the.holds(variant, "held");
    assert(hold && hold.expires_in_ms > 300_000);
  });
  await Promise.all([buyer.pay(), checked]);
  await the.agree(variant, 1, 1);
});

for (const authorizeOnly of [false, true]) {
  const payment = authorizeOnly ? "an authorization is cancelled" : "a payment is refunded";
  test(`${payment} if its hold expires meanwhile and the units are gone`, async () => {
    const variant = await shop.admin.createVariant(1);
    const buyer = await the.buyer({ [variant]: 1 }, 1);
    await buyer.moveTo("ArrangingPayment");
    const taken = the.duringCharge(() => expiry(variant).then(() => the.buy({ [variant]: 1 })));
    assert.equal((await buyer.pay({ authorizeOnly })).state, "ArrangingPayment");
    await taken;
    await the.refunds(buyer.order);
    const accepted = authorizeOnly ? /accepted the cancellation/ : /accepted the refund/;
    assert.match(await the.lastNote(buyer.order), accepted);
    assert.equal(shop.bank.refunded.filter((code) => code === buyer.order.code).length, 1);
    await the.agree(variant, 1, 1);
  });
}

test("a second click on pay charges nothing, and the audit balances", async () => {
  const variant = await shop.admin.createVariant(2);
  const buyer = await the.buyer({ [variant]: 1 });
  await buyer.moveTo("ArrangingPayment");
  await Promise.all([buyer.pay(), buyer.pay()]);
  assert.equal(shop.charges([buyer]), 1);
  await the.agree(variant, 2, 1);
  await shop.cluster.call("audit");
});
