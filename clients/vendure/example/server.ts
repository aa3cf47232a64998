/** One Vendure server, with or without the plugin. The variable SHOP has its settings. */

import {
  bootstrap,
  DefaultLogger,
  DefaultStockLocationStrategy,
  LanguageCode,
  LogLevel,
  PaymentMethodHandler,
  Populator,
  Type,
} from "@vendure/core";
import { createRequire } from "node:module";

import type { HoldfastOptions } from "../src";
import { molliePlugin } from "./mollie-plugin";
import type { Postgres } from "./postgres";
import { stripePlugin } from "./stripe-plugin";

export interface ServerSettings {
  port: number;
  postgres: Postgres;
  bank: string;
  stripe: string;
  mollie: string;
  adminPassword: string;
  holdfast?: HoldfastOptions;
  /** The module of another build of the plugin. */
  build?: string;
  /** A module that exports a further plugin as its default. */
  extension?: string;
  /** Uses DefaultStockLocationStrategy, with which every channel sells from every location. */
  sharesLocations?: boolean;
  /** Creates the missing tables, in place of a migration. */
  synchronize: boolean;
  populate: boolean;
}

const settings = JSON.parse(process.env.SHOP ?? "") as ServerSettings;

async function book(verb: "charge" | "refund", order: string, amount: number): Promise<void> {
  const response = await fetch(`${settings.bank}/${verb}/${order}/${amount}`, { method: "POST" });
  await response.text();
  if (!response.ok) throw new Error(`the bank has answered ${response.status}`);
}

const bank = new PaymentMethodHandler({
  code: "bank",
  description: [{ languageCode: LanguageCode.en, value: "The example's bank" }],
  args: {},
  async createPayment(ctx, order, due, args, metadata) {
    const amount = Number(metadata.amount ?? due);
    await book("charge", order.code, amount);
    const state = metadata.authorizeOnly ? "Authorized" : "Settled";
    return { amount, state, transactionId: order.code };
  },
  settlePayment: () => ({ success: true }),
  async cancelPayment(ctx, order, { amount }) {
    await book("refund", order.code, amount);
    return { success: true };
  },
  async createRefund(ctx, input, amount, order) {
    await book("refund", order.code, amount);
    return { state: "Settled" };
  },
});

function plugins({ port, stripe, mollie, holdfast, build, extension }: ServerSettings) {
  const load = createRequire(__filename);
  const further = extension ? [(load(extension) as { default: Type<unknown> }).default] : [];
  further.push(molliePlugin(mollie, `http://127.0.0.1:${port}`, !holdfast || build !== undefined));
  if (!holdfast) return [...further, stripePlugin(stripe)];
  const { HoldfastCheckout, HoldfastPlugin } = load(build ?? "../src") as typeof import("../src");
  return [...further, stripePlugin(stripe, HoldfastCheckout), HoldfastPlugin.init(holdfast)];
}

async function main(): Promise<void> {
  const { port, postgres, sharesLocations, synchronize, adminPassword: password } = settings;
  const { user: username, ...address } = postgres;
  const app = await bootstrap({
    apiOptions: { hostname: "127.0.0.1", port, cors: false },
    authOptions: {
      tokenMethod: "bearer",
      superadminCredentials: { identifier: "admin", password },
    },
    dbConnectionOptions: { type: "postgres", username, ...address, synchronize },
    paymentOptions: { paymentMethodHandlers: [bank] },
    logger: new DefaultLogger({ level: LogLevel.Warn }),
    catalogOptions: sharesLocations
      ? { stockLocationStrategy: new DefaultStockLocationStrategy() }
      : {},
    plugins: plugins(settings),
  });
  if (settings.populate) {
    await app.get(Populator).populateInitialData({
      defaultLanguage: LanguageCode.en,
      defaultZone: "Europe",
      countries: [{ code: "DE", name: "Germany", zone: "Europe" }],
      taxRates: [{ name: "Standard", percentage: 19 }],
      shippingMethods: [{ name: "Post", price: 0 }],
      paymentMethods: [],
      collections: [],
    });
  }
  console.log("serving");
}

// The parent's end closes stdin, even if the parent is killed.
process.stdin.on("end", () => process.exit()).resume();
main().catch((error) => {
  console.error(error);
  process.exit(1);
});
