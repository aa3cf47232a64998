/** Payments by webhook through the real Stripe plugin, and refunds. */

import { Payment, PaymentMethodHandler, PaymentState, RefundState } from "@vendure/core";
import assert from "node:assert/strict";
import { test } from "node:test";

import { until } from "../example/processes";
import { describeReturn } from "../src/refunds";
import { PRICE, repeated, shop, the } from "./fixture";

const deliver = (intent: string) => shop.stripe.succeed(intent, shop.url(0));

/** Returns a buyer in `AddingItems`, with a payment intent and an ended hold. */
async function lateBuyer(variant: string) {
  const buyer = await the.buyer({ [variant]: 1 });
  const intent = await buyer.createIntent();
  await the.endHolds(variant);
  return { buyer, order: buyer.order, intent };
}

repeated("six webhooks for a unit that a rival holds are recorded and refunded", async () => {
  const variant = await the.variant(1);
  const late = [];
  while (late.length < 6) late.push(await lateBuyer(variant));
  const rival = await the.enter({ [variant]: 1 });
  await Promise.all(late.map(async ({ intent }) => assert.equal(await deliver(intent), 200)));
  for (const { order } of late) await the.refunds(order);
  assert.equal((await rival.pay()).state, "PaymentSettled");
  await the.agree(variant, 1, 1);
});

repeated("a webhook for a sold unit is refunded, despite a checker and a refusal", async () => {
  await shop.admin.attachChecker(2);
  const variant = await the.variant(1);
  const [first, second] = [await lateBuyer(variant), await lateBuyer(variant)];
  await deliver(first.intent);
  await the.completes(first.order);
  shop.stripe.refusals = 1;
  await deliver(second.intent);
  await the.refunds(second.order);
  assert.equal(shop.stripe.refusals, 0);
  await the.agree(variant, 1, 1);
});

repeated("a webhook for a held unit that a count has found missing is refunded", async () => {
  const variant = await the.variant(1);
  const buyer = await the.buyer({ [variant]: 1 });
  const intent = await buyer.createIntent();
  await the.write("sql", variant, -1);
  await deliver(intent);
  await the.refunds(buyer.order);
  await the.agree(variant, 0, 0);
});

repeated("mayPay holds or refuses in AddingItems", async () => {
  const variant = await the.variant(1);
  const buyers = await shop.buyers(3, { [variant]: 1 });
  await buyers[0]?.send("{ eligiblePaymentMethods { isEligible } }");
  assert.equal((await the.stock(variant)).held, 0);
  const answers = await Promise.all(buyers.map((buyer) => buyer.createIntent().catch(String)));
  const intents = answers.filter((answer) => !/Mug is no longer available/.test(answer));
  assert.equal(intents.length, 1, String(answers));
  assert.equal((await the.stock(variant)).held, 1);
  await deliver(intents[0] ?? "");
  await the.agree(variant, 1, 1);
});

repeated(
  "a basket's ended hold is renewed, and a unit that is given up is free at once",
  async () => {
    const variant = await the.variant(1);
    const { buyer } = await lateBuyer(variant);
    await buyer.moveTo("ArrangingPayment");
    assert.equal((await the.stock(variant)).held, 1);
    await the.withoutSender(async () => {
      await buyer.moveTo("AddingItems");
      const next = await the.buyer({ [variant]: 1 });
      await next.createIntent();
      await next.must("mutation { removeAllOrderLines { __typename } }");
      await the.buy({ [variant]: 1 });
    });
    await the.agree(variant, 1, 1);
  },
);

repeated("copies of a webhook record one payment", async () => {
  const variant = await the.variant(1);
  const buyers = [await lateBuyer(variant), await lateBuyer(variant)] as const;
  await the.withoutSender(async () => {
    for (const { intent } of buyers) {
      assert((await Promise.all([intent, intent, intent].map(deliver))).includes(200));
      await deliver(intent);
    }
  });
  await the.completes(buyers[0].order);
  await the.refunds(buyers[1].order);
  for (const { intent } of buyers) assert.equal(await deliver(intent), 200);
  await the.agree(variant, 1, 1);
});

repeated("simultaneous copies of a webhook neither pay nor allocate twice", async () => {
  // Vendure 3.8 saves the order before the plugin's step, which can undo the first copy's work.
  const variant = await the.variant(3);
  const { order, intent } = await lateBuyer(variant);
  assert((await Promise.all([intent, intent, intent].map(deliver))).includes(200));
  await the.completes(order);
  const payments = await the.sql.query(`SELECT FROM payment WHERE "transactionId" = $1`, [intent]);
  assert.equal(payments.rows.length, 1);
  await the.agree(variant, 3, 1);
});

repeated("a refund that throws neither repeats nor stops the order's other refunds", async () => {
  const variant = await the.variant(1);
  const buyer = await the.enter({ [variant]: 1 });
  for (const amount of [100, 200]) await buyer.pay({ amount });
  const calls: number[] = [];
  const count = (amount: number) => calls.filter((it) => it === amount).length;
  shop.bank.onRefund = (amount) => {
    calls.push(amount);
    return amount !== 200 || (count(200) > 1 && new Set(calls).size === 3);
  };
  const lose = () => the.endHolds(variant).then(() => the.buy({ [variant]: 1 }));
  await Promise.all([the.duringCharge(lose), buyer.pay()]);
  await until("the failed refund is repeated", () => count(200) > 1);
  await the.refunds(buyer.order, 3);
  await the.agree(variant, 1, 1);
  assert.deepEqual([100, PRICE - 300].map(count), [1, 1]);
});

repeated("a wait for a lock ends, and its payment is completed later", async () => {
  const variant = await the.variant(2);
  const [paying, waiting] = [await the.enter({ [variant]: 1 }), await the.buyer({ [variant]: 1 })];
  const locks = `SELECT FROM stock_level WHERE "productVariantId" = ${variant} FOR UPDATE;
    SELECT pg_advisory_xact_lock(hashtextextended('holdfast order ${waiting.order.id}', 0))`;
  const [paid, moved] = await the.whileLocked(locks, () =>
    Promise.all([paying.pay(), waiting.moveTo("ArrangingPayment")]),
  );
  assert.equal(paid.state, "ArrangingPayment");
  assert.match(moved.transitionError ?? "", /try again/);
  await the.completes(paying.order);
  await the.agree(variant, 2, 1);
});

repeated("mayPay refuses in plain words, which a shop can translate", async () => {
  const name = "Mum's {big} mug & lid: 0.5 l";
  const variant = await shop.admin.createVariant(1, {
    translations: [{ languageCode: "en", name }],
  });
  const buyer = await the.buyer({ [variant]: 1 });
  await the.buy({ [variant]: 1 });
  const message = `Sorry, ${name} is no longer available in the quantity you chose.`;
  await assert.rejects(buyer.createIntent(), { message });
  buyer.url += "?languageCode=de";
  await assert.rejects(buyer.createIntent(), { message: `${name} ist vergriffen.` });
});

/** Returns a buyer with two units in the basket, and a payment intent for one. */
async function grownBasket(variant: string) {
  const late = await lateBuyer(variant);
  await late.buyer.fill({ [variant]: 1 });
  return late;
}

repeated("a copy of a partial payment's webhook does not pay the rest", async () => {
  const variant = await the.variant(2);
  const { buyer, order, intent } = await grownBasket(variant);
  assert.equal(await deliver(intent), 200);
  await deliver(intent);
  const { state, payments } = await shop.admin.order(order.id);
  assert.deepEqual([state, payments.length], ["ArrangingPayment", 1]);
  assert.equal((await buyer.pay()).state, "PaymentSettled");
  assert.equal(shop.balance(order), 2 * PRICE);
  await the.agree(variant, 2, 2);
});

repeated("a partial payment's webhook is refunded if the units are gone", async () => {
  const variant = await the.variant(2);
  const { order, intent } = await grownBasket(variant);
  await the.buy({ [variant]: 2 });
  assert.equal(await deliver(intent), 200);
  await the.refunds(order);
  await the.agree(variant, 2, 2);
});

repeated("refunds that hang delay neither another refund nor the stock", async () => {
  const variant = await the.variant(1);
  const late = [];
  while (late.length < 3) late.push(await lateBuyer(variant));
  await the.buy({ [variant]: 1 });
  const waiting: (() => void)[] = [];
  shop.stripe.onRefund = () => new Promise<void>((answer) => waiting.push(answer));
  try {
    for (const [n, { intent }] of late.entries()) {
      await deliver(intent);
      // Stripe's client gives up after 80 s, which would hide a blocked outbox.
      await until("the refund begins", () => waiting.length > n, 60_000);
    }
    await the.client.adjust(`vendure/${variant}/1`, 5, {
      key: `delivery-${variant}`,
      reason: "delivery",
    });
    await until(
      "the delivery shows",
      async () => (await shop.admin.level(variant)).stockOnHand === 6,
    );
  } finally {
    shop.stripe.onRefund = () => undefined;
    for (const answer of waiting) answer();
  }
  for (const { order } of late) await the.refunds(order);
  await the.agree(variant, 6, 1);
});

test("a note claims no refund that the provider has not accepted", () => {
  const unused = () => assert.fail();
  const config = {
    code: "a",
    description: [],
    args: {},
    createPayment: unused,
    settlePayment: unused,
  };
  const bare = new PaymentMethodHandler(config);
  const full = new PaymentMethodHandler({ ...config, createRefund: unused, cancelPayment: unused });
  const cases: [PaymentState, RefundState[], PaymentMethodHandler | undefined, RegExp][] = [
    ["Settled", ["Failed", "Settled"], full, /accepted the refund/],
    ["Settled", ["Pending"], full, /^Check/],
    ["Settled", ["Pending"], bare, /^Refund/],
    ["Cancelled", [], bare, /^Cancel or refund/],
    ["Cancelled", [], undefined, /^Check/],
    ["Created", [], full, /^Check/],
    ["Error", [], full, /^Check/],
    ["Declined", [], full, /^No money/],
  ];
  for (const [state, states, handler, note] of cases) {
    const refunds = states.map((state) => ({ state }));
    assert.match(describeReturn(new Payment({ id: 1, amount: 1, state, refunds }), handler), note);
  }
});
