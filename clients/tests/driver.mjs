// Makes the calls of a job (JSON on stdin) at once with the TypeScript client; prints the results.
// driver.py describes waves and the conductor.
import { json } from "node:stream/consumers";
import { Client, HoldfastError } from "holdfast-client";

const { nodes, tenant, token, timeout_ms: timeoutMs, calls, conductor } = await json(process.stdin);
const client = new Client(nodes, { tenant, token, timeoutMs, attemptTimeoutMs: timeoutMs / 3 });
// Node.js loads `fetch` at its first use, which must not count against a short timeout.
await fetch("data:,");
const camelCase = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());

async function collect(iterable, take) {
  const all = [];
  for await (const each of iterable) if (all.push(each) === take) break;
  return all;
}

async function checkout(purchase, { charge: answer = true, first_try: firstTry, ...rest }) {
  const payments = [];
  const charge = async () => payments.push("charge") && answer;
  const refund = async () => payments.push("refund");
  return { ...(await client.checkout(purchase, { ...rest, firstTry, charge, refund })), payments };
}

async function run({ call, target, units, value = units, options = {} }) {
  if (call === "get") return client.request("GET", target);
  if (call === "checkout") return checkout(target, options);
  const { take, if_match: ifMatch, ...rest } = options;
  const given = [target, value].filter((each) => each != null);
  const method = call === "return" ? "returnUnits" : camelCase(call);
  if (ifMatch != null) rest.ifMatch = ifMatch;
  // `sold_from` stays text, so a range has both forms of a time.
  if (rest.sold_until) rest.sold_until = new Date(rest.sold_until);
  const result = await client[method](...given, rest);
  if (call === "events") {
    return { events: await collect(result, take), cursor: result.cursor ?? null };
  }
  if (result instanceof Map) return Object.fromEntries(result);
  return result?.[Symbol.asyncIterator] ? collect(result) : (result ?? null);
}

function report(error) {
  if (error instanceof HoldfastError) return { outcome: "error", reason: error.reason };
  throw error;
}

async function signal(event, wave) {
  if (conductor) await (await fetch(`${conductor}/${event}/${wave}`)).text();
}

async function runWave(wave) {
  await signal("begin", wave);
  const own = calls.filter((call) => call.wave === wave);
  const results = await Promise.all(own.map((call) => run(call).catch(report)));
  await signal("end", wave);
  return results;
}

const waves = [...new Set(calls.map((call) => call.wave))];
console.log(JSON.stringify((await Promise.all(waves.map(runWave))).flat()));
