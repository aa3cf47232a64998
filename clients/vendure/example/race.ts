/** Lets 20 buyers check out at once for 3 units, first without the plugin and then with it. */

import { VENDURE_VERSION } from "@vendure/core/dist/version";

import { isInterrupted, stopAll } from "./processes";
import { Shop } from "./shop";

const BUYERS = 20;
const UNITS = 3;

async function race(shop: Shop, name: string): Promise<number> {
  const variant = await shop.admin.createVariant(UNITS);
  const buyers = await shop.buyers(BUYERS, { [variant]: 1 });
  const outcomes = await Promise.all(buyers.map((buyer) => buyer.checkOut()));
  const charged = shop.charges(buyers);
  const refused = outcomes.filter((outcome) => outcome.errorCode).length;
  const oversold = Math.max(charged - UNITS, 0);
  console.log(`${name.padEnd(20)}${charged} charged, ${refused} refused, ${oversold} oversold`);
  return charged;
}

async function main(): Promise<void> {
  console.error("Starting PostgreSQL, three Holdfast nodes and two Vendure servers");
  const shop = await Shop.open();
  await shop.startServer(1);
  console.log(`Vendure ${VENDURE_VERSION}, two servers, ${BUYERS} buyers at once, ${UNITS} units`);
  await race(shop, "without the plugin:");
  console.error("Restarting both servers with the plugin");
  await shop.addPlugin();
  const charged = await race(shop, "with the plugin:");
  if (charged !== UNITS) throw new Error(`expected ${UNITS} charges\n${shop.logs}`);
  await shop.cluster.call("audit");
}

void main()
  .catch(async (error: Error) => {
    // Ctrl-C can end a server before this process hears of it.
    await stopAll();
    if (!isInterrupted()) console.error(`error: ${error.message}`);
    process.exitCode = 1;
  })
  .finally(stopAll);
