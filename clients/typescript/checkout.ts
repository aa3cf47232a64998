// A checkout: hold, pay, confirm. Usage: checkout.ts URLS ITEM BUYER ORDER
import { Client } from "holdfast-client"; // or "./holdfast.js", if you copied the file

const [urls = "", item = "", buyer = "", order = ""] = process.argv.slice(2);
const client = new Client(urls);

/** Runs one order. If it is pending or was interrupted, repeat it with `again`. */
async function checkout(again: boolean): Promise<string> {
  const placed = await client.place(item, { key: order, buyer, again });
  if (placed.outcome === "unknown") return "pending";
  if (placed.outcome === "refused") {
    return placed.reason === "hold-confirmed" ? "sold" : `not sold: ${placed.reason}`;
  }
  // A `returned` hold here is paid: it was exchanged, or only a cart's own item came back.
  if (["sold", "returned"].includes(placed.hold.state)) return "sold";

  // Charge the buyer here, with `order` as the payment's idempotency key.
  // If the charge is declined: client.release(placed.hold.id, { key: `${order}-release` })

  const confirmed = await client.confirm(placed.hold.id, { key: `${order}-confirm`, again });
  if (confirmed.outcome === "done") return "sold";
  const ended = ["hold-expired", "hold-released"];
  if (confirmed.outcome === "refused" && ended.includes(confirmed.reason)) {
    return `not sold: ${confirmed.reason}`;
  }
  return "pending";
}

void checkout(false).then(console.log);
