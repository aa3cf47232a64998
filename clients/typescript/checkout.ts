// A checkout: hold, pay, confirm. Usage: checkout.ts URLS ITEM BUYER ORDER
import { Client } from "holdfast-client"; // or "./holdfast.js", if you copied the file

const [urls = "", item = "", buyer = "", order = ""] = process.argv.slice(2);
const client = new Client(urls);

// Call your payment service here. The first argument of both is the payment's idempotency key.
const charge = () => Promise.resolve(true);
const refund = () => Promise.resolve();

/** Runs one order. If it is pending or was interrupted, repeat it with `again`. */
async function checkout(again: boolean): Promise<string> {
  const options = { key: order, charge, refund, pay_within_ms: 30 * 60_000, firstTry: !again };
  const result = await client.checkout({ buyer, lines: [{ item }] }, options);
  return result.outcome === "not-sold" ? `not sold: ${result.reason}` : result.outcome;
}

void checkout(false).then(console.log);
