/** One Vendure server, with or without the plugin. The variable SHOP has its settings. */

import {
  bootstrap,
  DefaultLogger,
  LanguageCode,
  LogLevel,
  PaymentMethodHandler,
  Populator,
} from "@vendure/core";

import { HoldfastOptions, HoldfastPlugin } from "../src";
import type { Postgres } from "./postgres";

export interface ServerSettings {
  port: number;
  postgres: Postgres;
  bank: string;
  adminPassword: string;
  holdfast?: HoldfastOptions;
  /** Creates the missing tables, in place of a migration. */
  synchronize: boolean;
  populate: boolean;
}

const settings = JSON.parse(process.env.SHOP ?? "") as ServerSettings;

async function book(verb: "charge" | "refund", order: string): Promise<void> {
  await (await fetch(`${settings.bank}/${verb}/${order}`, { method: "POST" })).text();
}

const bank = new PaymentMethodHandler({
  code: "bank",
  description: [{ languageCode: LanguageCode.en, value: "The example's bank" }],
  args: {},
  async createPayment(ctx, order, amount, args, metadata) {
    await book("charge", order.code);
    const state = metadata.authorizeOnly ? "Authorized" : "Settled";
    return { amount, state, transactionId: order.code };
  },
  settlePayment: () => ({ success: true }),
  async cancelPayment(ctx, order) {
    await book("refund", order.code);
    return { success: true };
  },
  async createRefund(ctx, input, amount, order) {
    await book("refund", order.code);
    return { state: "Settled" };
  },
});

async function main(): Promise<void> {
  const { port, postgres, holdfast, synchronize, adminPassword: password } = settings;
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
    plugins: holdfast ? [HoldfastPlugin.init(holdfast)] : [],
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
