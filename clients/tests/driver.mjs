// Makes the calls of a job (JSON on stdin) at once with the TypeScript client; prints the results.
import { json } from "node:stream/consumers";
import { Client } from "../../target/typescript/holdfast.js";

const { nodes, tenant, timeout_ms: timeoutMs, calls } = await json(process.stdin);
const client = new Client(nodes, { tenant, timeoutMs, attemptTimeoutMs: timeoutMs / 3 });
// Node.js loads `fetch` at its first use, which must not count against a short timeout.
await fetch("data:,");
const names = {
  return: "returnUnits",
  place_or_wait: "placeOrWait",
  set_allowance: "setAllowance",
};

async function run({ call, target, units, options }) {
  if (call === "get") return client.request("GET", target);
  if (call === "stock") return Object.fromEntries(await client.stock(target));
  if (call === "holds_of") {
    const holds = [];
    for await (const hold of client.holdsOf(target, options)) holds.push(hold);
    return holds;
  }
  const given = units === undefined ? [target] : [target, units];
  return client[names[call] ?? call](...given, options);
}

console.log(JSON.stringify(await Promise.all(calls.map(run))));
