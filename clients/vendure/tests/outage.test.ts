/** Buyers and webhooks while all Holdfast nodes are down. */

import assert from "node:assert/strict";
import { after, before, describe } from "node:test";

import { repeated, shop, the } from "./fixture";

repeated("a buyer who pays during an outage and goes back gets the order", async () => {
  const variant = await the.variant(1);
  const buyer = await the.enter({ [variant]: 1 });
  await the.withoutSender(async () => {
    await Promise.all([the.duringCharge(() => the.stopHoldfast()), buyer.pay()]);
    await buyer.pay();
    await buyer.moveTo("AddingItems");
    await shop.cluster.recover();
  });
  await the.completes(buyer.order);
  await the.agree(variant, 1, 1);
});

repeated("webhooks during an outage are recorded, and completed after it", async () => {
  const variant = await the.variant(12);
  const buyers = await shop.buyers(12, { [variant]: 1 });
  const intents: string[] = [];
  for (const buyer of buyers) intents.push(await buyer.createIntent());
  await the.stopHoldfast();
  const statuses = await Promise.all(intents.map((id) => shop.stripe.succeed(id, shop.url(0))));
  assert.deepEqual(new Set(statuses), new Set([200]));
  await shop.cluster.recover();
  for (const { order } of buyers) await the.completes(order);
  await the.agree(variant, 12, 12);
});

repeated("while Holdfast is frozen, only orders with tracked variants wait", async () => {
  const variant = await the.variant(2);
  const untracked = await shop.admin.createVariant(0, { trackInventory: "FALSE" });
  const [waiting, other] = [await the.buyer({ [variant]: 1 }), await the.buyer({ [untracked]: 1 })];
  const intents = [await waiting.createIntent(), await other.createIntent()];
  const atMollie = await the.buyer({ [variant]: 1 });
  const payment = await atMollie.createMolliePayment();
  await the.withoutSender(async () => {
    for (const node of shop.cluster.nodes) node.signal("SIGSTOP");
    try {
      for (const id of intents) assert.equal(await shop.stripe.succeed(id, shop.url(0)), 200);
      assert.equal((await shop.admin.order(other.order.id)).state, "PaymentSettled");
      assert.equal(await shop.mollie.report(payment, "authorized"), 201);
      assert.equal(await shop.mollie.report(payment, "paid"), 201);
    } finally {
      for (const node of shop.cluster.nodes) node.signal("SIGCONT");
    }
  });
  await the.completes(waiting.order);
  await the.completes(atMollie.order);
  await the.agree(variant, 2, 2);
});

void describe("with calls that outlast the outage, so no timeout frees a connection", () => {
  before(() => shop.startServer(1, { holdfast: { nodes: shop.cluster.urls, timeoutMs: 600_000 } }));
  after(() => shop.startServer(1));

  for (const stock of ["known", "changed"]) {
    repeated(`the catalogue answers during 12 checkouts of ${stock} stock`, async () => {
      const variant = await the.variant(12);
      const fill = () => the.buyer({ [variant]: 1 }, 1);
      const [reader, buyers] = [await fill(), await Promise.all(Array.from({ length: 12 }, fill))];
      await the.stopHoldfast();
      const units = stock === "known" ? 12 : 13;
      await shop.admin.updateVariant(variant, { stockOnHand: units });
      const moves = buyers.map((buyer) => buyer.moveTo("ArrangingPayment"));
      assert.match((await Promise.any(moves)).transitionError ?? "", /try again/);
      const products = await reader.send<{ totalItems: number }>("{ products { totalItems } }");
      assert(products.totalItems > 0);
      await shop.cluster.recover();
      const held = (await Promise.all(moves)).filter((moved) => !moved.errorCode).length;
      await the.drained();
      assert.equal((await the.stock(variant)).held, held);
    });
  }
});
