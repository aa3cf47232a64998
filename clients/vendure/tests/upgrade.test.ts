/** A shop that ran without the plugin, then with its release, and now with today's source. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { RELEASED, repeated, ROUNDS, shop, the } from "./fixture";

let old: Awaited<ReturnType<typeof sellAlone>>;
const stored: Awaited<ReturnType<typeof sellWithRelease>>[] = [];

async function sellAlone() {
  const { admin } = shop;
  const [variant, oversold] = [await admin.createVariant(10), await admin.createVariant(3)];
  const [shipped, half] = [await the.buy({ [variant]: 2 }), await the.buy({ [variant]: 3 })];
  const open = await the.buy({ [oversold]: 3 });
  await admin.fulfil(shipped, 2);
  await admin.fulfil(half, 1);
  await admin.updateVariant(oversold, { stockOnHand: 1 });
  // An interrupted takeover has left a sale that no order knows.
  const item = `vendure/${variant}/1`;
  await the.client.putItem(item, { total: 2 });
  const left = await the.client.place(item, { key: "left", quantity: 2, reference: "takeover" });
  assert(left.outcome === "held");
  await the.client.confirm(left.hold.id, { key: "left-confirm" });

  return { variant, oversold, shipped, half, open };
}

async function sellWithRelease() {
  const variant = await shop.admin.createVariant(20);
  const order = await the.buy({ [variant]: 4 });
  await shop.admin.cancelFulfilment(await shop.admin.fulfil(order, 1));
  await the.drained();
  const enter = () => the.enter({ [variant]: 1 });
  const [holding, paid, back, changed] = await Promise.all([enter(), enter(), enter(), enter()]);
  return { variant, order, holding, paid, back, changed };
}

/** Leaves outbox rows of the release, which cannot reach Holdfast. */
async function leaveRows({ variant, order, paid, back, changed }: (typeof stored)[number]) {
  await Promise.all([paid, back, changed].map((buyer) => buyer.pay()));
  await shop.admin.fulfil(order, 2);
  await shop.admin.updateVariant(variant, { stockOnHand: 30 });
  for (const buyer of [back, changed]) {
    assert.equal((await buyer.moveTo("AddingItems")).state, "AddingItems");
  }
  await changed.fill({ [variant]: 1 });
}

/** Brings the shop to two servers with today's plugin. The upgrade runs no migration. */
export async function upgrade(): Promise<void> {
  old = await sellAlone();
  // The release ignores untracked variants, which leaves their takeover to today's plugin.
  const track = `UPDATE product_variant SET "trackInventory" = $1`;
  await the.sql.query(track, ["FALSE"]);
  await shop.addPlugin({ timeoutMs: 3_000 }, { build: RELEASED });
  while (stored.length < ROUNDS) stored.push(await sellWithRelease());
  await the.sql.query("UPDATE payment_method SET checker = NULL");
  await the.stopHoldfast();
  await the.withoutSender(async () => {
    for (const round of stored) await leaveRows(round);
    await shop.servers[0]?.kill();
  });
  await the.sql.query(track, ["INHERIT"]);
  await shop.cluster.recover();
  await Promise.all([shop.startServer(0), shop.startServer(1, { sharesLocations: true })]);
  await shop.admin.attachChecker();
}

test("the stock and the open orders of a running shop are taken over", async () => {
  await the.agree(old.variant, 7, 2);
  await shop.admin.fulfil(old.half, 2);
  await the.agree(old.variant, 5, 0);
  await shop.admin.cancel(old.shipped);
  await shop.admin.cancel(old.half);
  await the.agree(old.variant, 10, 0);

  await the.agree(old.oversold, 1, 3);
  const { available, short, allowance } = await the.stock(old.oversold);
  assert.deepEqual({ available, short, allowance }, { available: 0, short: 2, allowance: 0 });
  await shop.admin.cancel(old.open);
  await the.agree(old.oversold, 1, 0);
});

repeated("the rows of the released plugin keep working", async (round) => {
  const { variant, order, holding, paid, back, changed } = stored[round] ?? assert.fail();
  await the.completes(paid.order);
  await the.completes(back.order);
  await the.refunds(changed.order);
  assert.equal((await holding.pay()).state, "PaymentSettled");
  await the.agree(variant, 30, 5);
  await the.write("sql", variant, -9);
  await shop.admin.cancel(order);
  await the.agree(variant, 23, 3);
});
