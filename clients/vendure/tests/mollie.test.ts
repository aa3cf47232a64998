/** Payments through the real Mollie plugin, and the notes about their refunds. */

import assert from "node:assert/strict";

import type { Buyer } from "../example/api";
import type { MollieStatus } from "../example/mollie";
import { until } from "../example/processes";
import { PRICE, repeated, shop, the } from "./fixture";

async function deliver(id: string, status: MollieStatus): Promise<void> {
  assert.equal(await shop.mollie.report(id, status), 201);
}

/** Asks for another quantity of a basket's only line, and waits for the plugin's work. */
async function ask(buyer: Buyer, quantity: number): Promise<void> {
  const line = `orderLineId: "${buyer.order.lines[0]?.id}", quantity: ${quantity}`;
  await buyer.must(`mutation { adjustOrderLine(${line}) { __typename } }`);
  await the.drained();
}

async function hasHeld(variant: string, units: number): Promise<void> {
  await the.drained();
  assert.equal((await the.stock(variant)).held, units);
}

/** Returns a buyer with a payment at Mollie, whose unit a rival has taken since. */
async function outrunBuyer() {
  const variant = await the.variant(1);
  const buyer = await the.buyer({ [variant]: 1 });
  const id = await buyer.createMolliePayment();
  await the.endHolds(variant);
  return { id, order: buyer.order, rival: await the.enter({ [variant]: 1 }) };
}

repeated("creating a Mollie payment holds the unit in AddingItems", async () => {
  const variant = await the.variant(1);
  const [buyer, ...rivals] = await shop.buyers(3, { [variant]: 1 });
  assert(buyer);
  const id = await buyer.createMolliePayment();
  await hasHeld(variant, 1);
  assert.equal((await shop.admin.order(buyer.order.id)).state, "AddingItems");
  for (const it of rivals) await assert.rejects(it.createMolliePayment(), /Sorry, Mug is no/);
  await deliver(id, "authorized");
  await the.reaches(buyer.order, "PaymentAuthorized");
  await deliver(id, "paid");
  await the.completes(buyer.order);
  await the.agree(variant, 1, 1);
});

repeated("a Mollie payment that is not created leaves the hold as it was", async () => {
  const variant = await the.variant(1);
  const buyer = await the.buyer({ [variant]: 1 });
  await assert.rejects(buyer.createMolliePayment({ paymentMethodCode: "no" }), /No paymentMethod/);
  for (const held of [0, 1]) {
    shop.mollie.refusals = 1;
    await assert.rejects(buyer.createMolliePayment(), /refused to create/);
    await hasHeld(variant, held);
    await buyer.createMolliePayment({ orderId: buyer.order.id });
  }
  await the.endHolds(variant);
  await assert.rejects(buyer.createMolliePayment({ paymentMethodCode: "no" }), /No paymentMethod/);
  await hasHeld(variant, 0);

  // A second click succeeds while the first hangs, and the first then fails.
  shop.mollie.duringNextCall = () => buyer.createMolliePayment().then(() => shop.mollie.refusals++);
  await assert.rejects(buyer.createMolliePayment(), /refused to create/);
  await hasHeld(variant, 1);
});

repeated("an open payment keeps its units while the basket wants any of them", async () => {
  const variant = await the.variant(3);
  const buyer = await the.buyer({ [variant]: 2 });
  await buyer.createMolliePayment();
  const rival = await the.enter({ [variant]: 1 });
  for (const quantity of [2, 1, 3]) {
    await ask(buyer, quantity);
    await hasHeld(variant, 3);
  }
  await assert.rejects(buyer.createMolliePayment(), /Sorry, Mug is no/);
  await hasHeld(variant, 3);
  await rival.moveTo("AddingItems");
  await deliver(await buyer.createMolliePayment(), "paid");
  await the.reaches(buyer.order, "PaymentSettled");
  await the.agree(variant, 3, 3);
});

repeated("a buyer who cannot pay the rest gets the first part back", async () => {
  const variant = await the.variant(2);
  const buyer = await the.buyer({ [variant]: 1 });
  const id = await buyer.createMolliePayment();
  await ask(buyer, 2);
  await deliver(id, "paid");
  await the.endHolds(variant);
  await the.buy({ [variant]: 2 });
  await assert.rejects(buyer.createMolliePayment(), /Sorry, Mug is no/);
  await the.refunds(buyer.order);
  await the.agree(variant, 2, 2);
});

repeated("a second payment for a waiting order gets a note", async () => {
  const variant = await the.variant(1);
  const buyer = await the.buyer({ [variant]: 1 });
  const [first, second] = [await buyer.createMolliePayment(), await buyer.createMolliePayment()];
  await the.endHolds(variant);
  const rival = await the.enter({ [variant]: 1 });
  await the.withoutSender(async () => {
    await deliver(first, "paid");
    await rival.moveTo("AddingItems");
    await deliver(second, "paid");
  });
  await the.reaches(buyer.order, "PaymentSettled");
  assert.match(await the.lastNote(buyer.order), new RegExp(`already paid before .*${second}`));
});

repeated("the note's advice ends the tries of a refund that Mollie has made", async () => {
  const { id, order } = await outrunBuyer();
  shop.mollie.refund(id);
  await deliver(id, "paid");
  const advice = /cancel the payment in Vendure.*refused to refund/;
  await until("the refund fails", async () => advice.test(await the.newestNote(order)));
  const [payment] = (await shop.admin.order(order.id)).payments;
  await shop.admin.must(`mutation { cancelPayment(id: "${payment?.id}") { __typename } }`);
  await the.drained();
});

repeated("a storefront may enter ArrangingPayment before it goes to Mollie", async () => {
  await shop.admin.attachChecker(3);
  const variant = await the.variant(2);
  for (const immediateCapture of [true, false]) {
    const buyer = await the.enter({ [variant]: 1 });
    const id = await buyer.createMolliePayment({ immediateCapture });
    assert.equal((await shop.admin.order(buyer.order.id)).state, "ArrangingPayment");
    if (immediateCapture) await Promise.all([deliver(id, "paid"), deliver(id, "paid")]);
    else await deliver(id, "authorized");
    await deliver(id, "paid");
    await the.completes(buyer.order);
  }
  await the.agree(variant, 2, 2);
});

repeated("an order that costs nothing passes Mollie's plugin", async () => {
  const variant = await shop.admin.createVariant(1, { price: 0 });
  const buyer = await the.buyer({ [variant]: 1 });
  await buyer.createMolliePayment();
  assert.equal((await shop.admin.order(buyer.order.id)).state, "PaymentSettled");
  await the.agree(variant, 1, 1);
});

for (const ending of ["completes", "refunds"] as const) {
  repeated(`Mollie's capture for a waiting order ${ending} it with one payment`, async () => {
    const { id, order, rival } = await outrunBuyer();
    await the.withoutSender(async () => {
      await deliver(id, "authorized");
      await deliver(id, "authorized");
      if (ending === "completes") await rival.moveTo("AddingItems");
      await deliver(id, "paid");
      await deliver(id, "paid");
    });
    await the[ending](order);
    if (ending === "refunds") assert.match(await the.lastNote(order), /accepted the refund/);
  });
}

repeated("the note says that Mollie still has an authorization", async () => {
  const { id, order } = await outrunBuyer();
  await deliver(id, "authorized");
  await the.reaches(order, "Cancelled");
  const note = await the.lastNote(order);
  assert.match(note, new RegExp(`^Cancel or refund payment \\d+ \\(${id}\\) at your provider`));
  assert.equal(shop.balance(order), PRICE);
});
