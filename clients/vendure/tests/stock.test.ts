/** Stock that administrators and other systems write, locations and channels. */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";

import { Buyer } from "../example/api";
import { repeated, shop, the } from "./fixture";

repeated("two simultaneous counts of 20 make 20", async () => {
  const variant = await the.variant(10);
  const count = () => shop.admin.updateVariant(variant, { stockOnHand: 20 });
  await the.overlap(variant, [count, count]);
  await the.agree(variant, 20, 0);
});

for (const way of ["service", "adjustment", "sql"] as const) {
  repeated(`a foreign change by ${way} is adopted`, async () => {
    const variant = await the.variant(10);
    const buyer = await the.buyer({ [variant]: 2 });
    await the.write(way, variant, -9);
    await the.agree(variant, 1, 0);
    await the.withoutSender(async () => {
      await the.write(way, variant, 4);
      await the.buy({ [variant]: 3 });
      await the.write(way, variant, -1);
      await assert.rejects(buyer.createIntent(), /no longer available/);
    });
    await the.agree(variant, 4, 3);
  });
}

repeated("simultaneous changes in both systems each count once", async () => {
  const variant = await the.variant(100);
  await Promise.all(
    [1, 2, 3].flatMap(() => [
      the.buy({ [variant]: 2 }).then((order) => shop.admin.fulfil(order, 1)),
      the.write("service", variant, -5).then(() => the.write("sql", variant, -2)),
      the.client.adjust(`vendure/${variant}/1`, 10, { key: randomUUID(), reason: "delivery" }),
    ]),
  );
  await the.agree(variant, 106, 3);
});

repeated("units that another plugin allocates stay off sale", async () => {
  const variant = await the.variant(3);
  const buyer = await the.buyer({ [variant]: 1 });
  await the.write("reservation", variant, 2);
  await the.buy({ [variant]: 1 });
  await the.agree(variant, 3, 3, { reserved: 2 });
  await assert.rejects(buyer.createIntent(), /no longer available/);
  await the.write("reservation", variant, -3);
  await the.agree(variant, 3, 1);
  assert.equal((await the.stock(variant)).available, 2);
});

repeated("open orders move with the stock of a deleted location", async () => {
  const { admin } = shop;
  const [variant, location] = [await the.variant(1), await admin.createLocation()];
  await admin.setStock(variant, location, 6);
  const order = await the.buy({ [variant]: 5 });
  await admin.fulfil(order, 2);
  const [paying, rival] = [await the.enter({ [variant]: 1 }), await the.buyer({ [variant]: 2 })];
  await admin.deleteLocation(location, "1");
  assert.equal((await paying.pay()).state, "PaymentSettled");
  await the.agree(variant, 5, 4);
  await assert.rejects(rival.createIntent(), /no longer available/);
  await admin.fulfil(order, 2);
  await the.agree(variant, 3, 2);
  await admin.cancel(order);
  await the.agree(variant, 7, 1);
});

repeated("a location that is deleted without a transfer takes its stock along", async () => {
  const { admin } = shop;
  const [variant, location] = [await the.variant(1), await admin.createLocation()];
  await admin.setStock(variant, location, 6);
  const order = await the.buy({ [variant]: 3 });
  await admin.deleteLocation(location, null);
  await the.agree(variant, 1, 1);
  await admin.cancel(order);
  await the.agree(variant, 1, 0);
});

const token = "without-location";
let channel: string;

/** Call this before the servers restart, because each caches the list of channels. */
export async function createChannel(): Promise<void> {
  const { id } = await shop.admin.must(`mutation { createChannel(input: { code: "${token}",
    token: "${token}", defaultLanguageCode: en, defaultCurrencyCode: USD, pricesIncludeTax: false,
    defaultTaxZoneId: 1, defaultShippingZoneId: 1 }) { ... on Channel { id } } }`);
  channel = id;
}

repeated("a channel without a location sells if the shop's strategy says so", async () => {
  const [variant, to] = [await the.variant(2), `channelId: ${channel}`];
  await shop.admin.must(`mutation {
    assignProductVariantsToChannel(input: { ${to}, productVariantIds: [${variant}] }) { id }
    assignShippingMethodsToChannel(input: { ${to}, shippingMethodIds: [1] }) { id }
    assignPaymentMethodsToChannel(input: { ${to}, paymentMethodIds: [1, 2] }) { id } }`);
  const at = (server: number) => `${shop.url(server)}/shop-api?vendure-token=${token}`;
  const buyer = new Buyer(shop.url(1));
  buyer.url = at(1);
  await buyer.fill({ [variant]: 1 });
  assert.equal((await buyer.checkOut()).state, "PaymentSettled");

  const other = new Buyer(shop.url(1));
  other.url = at(1);
  await other.fill({ [variant]: 1 });
  other.url = at(0);
  await assert.rejects(other.createIntent(), /no longer available/);
  await the.agree(variant, 2, 1);
});
