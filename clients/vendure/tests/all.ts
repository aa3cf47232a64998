/** Runs all tests in one shop, in the order of these imports. */

import { after, before } from "node:test";

import { stopAll } from "../example/processes";
import { alone, openShops, the } from "./fixture";
import { upgrade } from "./upgrade.test";
import "./payments.test";
import "./mollie.test";
import "./locks.test";
import { createChannel } from "./stock.test";
import "./law.test";
import "./outage.test";
import "./shop.test";

before(async () => {
  await openShops();
  await createChannel();
  await upgrade();
});

after(async () => {
  await Promise.all([the?.sql.end(), alone?.sql.end()]);
  await stopAll();
});
