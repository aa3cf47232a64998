// Wrong and unusual values with the TypeScript client. Usage: values.mjs URL
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { getEventListeners, once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Client } from "holdfast-client";

const url = process.argv[2];
const key = "k";
const put = (body, options) => ["request", "PUT", "/v1/items/x", body, options];
const NOT_INTEGERS = [NaN, Infinity, 1.5, 2 ** 53, 2n, true, "2", [1]];
const row = { item: "x", shipped: 0, revision: 1 };
const NOT_UNITS = ["a.1.1", "", new Set(["a.1.1"]), [undefined], new Array(1), [1]];

// Each row: a word of the error, a method and its arguments.
const WRONG = [
  ...["place", "confirm", "returnUnits"].flatMap((method) => [
    ...NOT_INTEGERS.map((quantity) => ["quantity", method, "x", { key, quantity }]),
    ...NOT_UNITS.map((units) => ["units", method, "x", { key, units }]),
    ...["qty", "quantitiy", "Quantity", "unit"].map((it) => [it, method, "x", { key, [it]: 1 }]),
    ...[undefined, null, NaN, "", ".", "..", "\ud800", {}].map((id) => [
      "item|holdId",
      method,
      id,
      { key },
    ]),
    ...[undefined, "", " k", "é", 7].map((key) => ["key", method, "x", { key }]),
    ["options", method, "x"],
  ]),
  ...["confirm", "returnUnits"].flatMap((method) => [
    ["null", method, "x", { key, quantity: null }],
    ["null", method, "x", { key, units: null }],
    ["count", method, "x", { key, count: 1 }],
  ]),
  ...NOT_INTEGERS.flatMap((value) => [
    ["ttl_ms", "place", "x", { key, ttl_ms: value }],
    ["ttl_ms", "extend", "x", { key, ttl_ms: value }],
    ["wait_ms", "placeOrWait", "x", { key, buyer: "ann", wait_ms: value }],
    ["lines", "place", "x", { key, lines: [{ item: "cap", quantity: value }] }],
  ]),
  ...[
    "",
    { item: "cap" },
    new Set([{ item: "cap" }]),
    ["cap"],
    [{}],
    [{ item: "cap", qty: 2 }],
  ].map((lines) => ["lines", "place", "x", { key, lines }]),
  ...["ttlMs", "ttl", "buyerId", "regoin", "line"].map((it) => [
    it,
    "place",
    "x",
    { key, [it]: 1 },
  ]),
  ["placeOrWait", "place", "x", { key, buyer: "ann", wait_ms: 1 }],
  ["wait_ms", "placeOrWait", "x", { key, buyer: "ann" }],
  ["buyer", "place", "x", { key, buyer: NaN }],
  ["reacquire", "confirm", "x", { key, reacquire: "false" }],
  ...[...NOT_INTEGERS, null].flatMap((value) => [
    ["shipped", "ship", "x", { shipped: value }],
    ["onHand", "count", row, value, { key }],
    ["row.shipped", "count", { ...row, shipped: value }, 1, { key }],
    ["row.revision", "count", { ...row, revision: value }, 1, { key }],
    ["allowance", "setAllowance", row, value, { key }],
    ["returns", "place", "x", { key, returns: { hold: "h", quantity: value } }],
  ]),
  ["allowance", "count", row, 1, { key, allowance: NaN }],
  ["shipped", "count", row, 1, { key, shipped: 2 }],
  ...["x", undefined, { item: "x" }].map((value) => ["row", "count", value, 1, { key }]),
  ["options", "ship", "x", 2],
  ["quantity", "ship", "x", { quantity: 2 }],
  ...["x", undefined, [""], [null], ["\ud800"]].map((items) => ["items", "stock", items]),
  ["replaces", "place", "x", { key, replaces: { id: "h" } }],
  ["replaces", "place", "x", { key, replace: "h" }],
  ...["h", {}, { hold: "h", qty: 1 }, { hold: "h", quantity: 1, units: ["a.1.1"] }].map(
    (returns) => ["returns", "place", "x", { key, returns }],
  ),
  ...["false", 0, null, []].flatMap((value) => [
    ["restock", "returnUnits", "x", { key, restock: value }],
    ["lines", "returnUnits", "x", { key, lines: value }],
    ["after_shipment", "returnUnits", "x", { key, after_shipment: value }],
    ["lines", "ship", "x", { lines: value }],
    ["confirm", "place", "x", { key, confirm: value, returns: { hold: "h", quantity: 1 } }],
    ["restock", "place", "x", { key, returns: { hold: "h", quantity: 1, restock: value } }],
    ["only_free", "adjust", "x", -1, { key, reason: "r", only_free: value }],
  ]),
  ["changes", "adjustMany", { item: "x" }],
  ...[
    { key, item: "x", delta: 0.5 },
    { key, item: "x", on_hand: 1 },
    { key, row, on_hand: undefined, allowance: 1 },
  ].map((change) => ["changes", "adjustMany", [{ key, item: "x", delta: 1 }, change]]),
  ["restock", "confirm", "x", { key, restock: false }],
  ...[...NOT_INTEGERS, null, undefined].flatMap((value) => [
    ["delta", "adjust", "x", value, { key, reason: "found" }],
    ["total", "setTotal", "x", value, { key, revision: 1 }],
    ["revision", "setTotal", "x", 1, { key, revision: value }],
  ]),
  ["key", "adjust", "x", 1, { reason: "found" }],
  ["revision", "adjust", "x", 1, { key, reason: "found", revision: 1 }],
  ["region", "setTotal", "x", 1, { key, revision: 1, region: "eu" }],
  ...["getHold", "getItem", "pauseItem", "resumeItem", "closeItem", "deleteItem", "units"].flatMap(
    (method) => [undefined, "", ".."].map((id) => ["item|holdId", method, id]),
  ),
  ...["cancelItem", "returnSales", "deleteTenant", "freeTenant"].flatMap((method) =>
    [undefined, "", ".."].map((name) => ["item|tenant", method, name]),
  ),
  ["shipped", "returnSales", "x", { shipped: "no" }],
  ["erase_sales", "deleteTenant", "t", { erase_sales: "no" }],
  ...[undefined, 5, [], new Map()].map((value) => ["definition", "putItem", "x", value]),
  ["limit_per_buyer", "putItem", "x", { limit_per_buyer: NaN }],
  ...["a", { rows: [] }, { section: ".." }].map((it) => ["section", "putSection", "x", it]),
  ...[{ ifMatch: undefined }, { if_match: 1 }, { revision: 1 }, 1].flatMap((options) => [
    ["ifMatch|options", "putItem", "x", {}, options],
    ["ifMatch|options", "putSection", "x", { section: "a", rows: [] }, options],
    ["ifMatch|options", "deleteItem", "x", options],
  ]),
  ["item", "availability", undefined],
  ["linearisable", "availability", "x", { linearisable: true }],
  ["region", "availability", "x", { region: {} }],
  ["regoin", "stock", ["x"], { regoin: "us" }],
  ...["v1/items/x", "/v1/items/x#2", "/v1/items//pause", "/v1/items/x/..", "/v1/items/%2E/x"]
    .concat(["/v1/items/a\\b", "/v1/items/a\tb", "/v1/items/x ", "/v1/items/\ud800", undefined])
    .map((path) => ["path", "request", "DELETE", path]),
  ...[NaN, -Infinity, 2 ** 53, 1n, new Date(""), new Map(), [undefined], () => 1, "\ud800"].map(
    (value) => ["body", ...put({ hold: { value } })],
  ),
  ["body", ...put('{"total": 1}')],
  ["body", "request", "GET", "/v1/items", {}],
  ["method", "request", "GET /", "/v1/items"],
  ["if_match", ...put({}, { if_match: 1 })],
  ...[undefined, null, NaN, ""].map((ifMatch) => ["ifMatch", ...put({}, { ifMatch })]),
];

async function shop(total, item = "x") {
  const options = { tenant: randomUUID(), timeoutMs: Infinity, attemptTimeoutMs: Infinity };
  const client = new Client(url, options);
  await client.request("PUT", `/v1/items/${item}`, { total }, "create");
  return client;
}

test("a wrong value rejects before any request", async (t) => {
  const { mock } = t.mock.method(globalThis, "fetch");
  const client = new Client(url, { timeoutMs: 100 });
  for (const [at, [word, method, ...given]] of WRONG.entries()) {
    const expected = { name: /TypeError|RangeError/, message: new RegExp(word) };
    await assert.rejects(client[method](...given), expected, `row ${at}: ${word} of ${method}`);
  }
  await assert.rejects(client.walk("holds", { buyer: undefined }).next(), /buyer/);
  await assert.rejects(client.holdsOf(undefined).next(), /buyer/);
  await assert.rejects(client.listHolds(undefined).next(), /item/);
  await assert.rejects(client.listHolds("x", { status: "sold" }).next(), /status/);
  await assert.rejects(client.listStock({ prefix: "\ud800" }).next(), /prefix/);
  await assert.rejects(client.listStock("mug").next(), /options/);
  await assert.rejects(client.listSales("").next(), /item/);
  await assert.rejects(client.listSales("x", { from: new Date() }).next(), /no member "from"/);
  for (const value of [new Date(NaN), 0, {}]) {
    await assert.rejects(client.listPaidOrders({ sold_from: value }).next(), /sold_from/);
    await assert.rejects(client.listPaidOrders({ sold_until: value }).next(), /sold_until/);
  }
  await assert.rejects(client.salesReport(new Date(), "UTC").next(), /day/);
  await assert.rejects(client.salesReport("2027-01-05").next(), /zone/);
  const feeds = { types: ["hold", [], [1]], type: ["hold"], after: [7], follow: [0], signal: [{}] };
  for (const [name, values] of Object.entries(feeds)) {
    for (const value of values) assert.throws(() => client.events({ [name]: value }), RegExp(name));
  }
  const refused = await Promise.all([
    client.returnUnits("x", { key, units: [] }),
    client.place("x", { key, buyer: "\ud800" }),
    client.place("x", { key, buyer: "ann", lines: [{ item: "hall", units: [] }] }),
    client.place("x", { key, returns: { hold: "h", units: [] } }),
  ]);
  assert.ok(refused.every(({ reason }) => reason === "validation"));
  const fields = refused.map(({ problem }) => problem.errors[0].field);
  assert.deepEqual(fields, ["units", "buyer", "lines.0.units", "returns.units"]);
  assert.equal(mock.callCount(), 0);
});

test("malformed settings throw", () => {
  for (const nodes of ["", "http://", "http://a:port", "http://a:1?b", "http://ann:secret@a:1"]) {
    assert.throws(() => new Client(nodes), RangeError);
  }
  for (const value of [NaN, 0, -1, "5"]) {
    assert.throws(() => new Client(url, { timeoutMs: value }), /timeoutMs/);
    assert.throws(() => new Client(url, { attemptTimeoutMs: value }), /attemptTimeoutMs/);
  }
  assert.throws(() => new Client(url, { timeout: 5 }), /timeoutMs/);
  assert.throws(() => new Client(url, { tennant: "shop" }), /"tenant"/);
});

test("unusual values travel as they are meant", async () => {
  const client = await shop(9, "42");
  const order = { key, quantity: 3, unitPrice: 5, session: "s", link: "/", reason: "gift" };
  const { hold } = await client.place(42, { ...order, buyer: null, lines: [] });
  const sold = await client.confirm(hold.id, { key: "pay", quantity: undefined, reference: null });
  assert.equal(sold.hold.sold, 3);
  const opening = { sale: { opens_at: new Date(1e12) }, total: undefined, metadata: { a: "🎫" } };
  const item = await client.request("put", "/v1/items/42", opening);
  assert.match(item.sale.opens_at, /^2001-/);
});

test("a wrong value fails only its own caller of a batch", async () => {
  const client = await shop(9);
  const calls = [1, NaN, 2].map((quantity, n) => client.place("x", { key: `k${n}`, quantity }));
  const results = await Promise.allSettled(calls);
  const quantities = results.map((each) => each.value?.hold.quantity ?? each.reason.name);
  assert.deepEqual(quantities, [1, "RangeError", 2]);
  const listed = [];
  for await (const hold of client.walk("holds", { item: "x", limit: 1 })) listed.push(hold);
  assert.deepEqual(listed.map((hold) => hold.quantity).sort(), [1, 2]);
});

test("a total is set only at the revision that was read", async () => {
  const client = await shop(1);
  const read = await client.exchange("GET", "/v1/items/x?consistency=leader");
  const setTotal = (set_total, ifMatch) =>
    client.request(
      "POST",
      "/v1/items/x/adjustments",
      { set_total },
      { key: `to-${set_total}`, ifMatch },
    );
  const changed = await setTotal(5, read.etag);
  await assert.rejects(setTotal(6, read.body.revision), { reason: "revision-mismatch" });
  assert.equal((await setTotal(7, changed.revision)).total, 7);
});

/** Gives `answers` (status, body, headers) in turn, then none. `null` cuts the connection. */
async function scripted(t, ...answers) {
  const paths = [];
  const server = createServer((request, response) => {
    const answer = answers[paths.push(request.url) - 1];
    if (answer === null) request.destroy();
    else if (answer) response.writeHead(answer[0], answer[2]).end(JSON.stringify(answer[1]));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { paths, url: `http://127.0.0.1:${server.address().port}` };
}

test("an abort ends a wait for events or for a rate limit", { timeout: 30_000 }, async (t) => {
  const problem = { type: "/problems/too-many-requests", status: 429, retry_same_key: true };
  const limit = [429, problem, { "retry-after": "600" }];
  const delays = t.mock.method(globalThis, "setTimeout").mock;
  for (const [answers, isWaiting] of [
    [[], (paths) => paths.length > 0],
    [[limit], () => delays.calls.some((call) => call.arguments[1] >= 600_000)],
  ]) {
    const { paths, url } = await scripted(t, ...answers);
    const stop = new AbortController();
    const client = new Client(url, { timeoutMs: Infinity, attemptTimeoutMs: Infinity });
    const page = client.events({ signal: stop.signal }).pages().next();
    while (!isWaiting(paths) && !t.signal.aborted) await new Promise(setImmediate);
    stop.abort();
    assert.equal((await page).done, true);
    assert.equal(paths.length, 1);
    assert.deepEqual(getEventListeners(stop.signal, "abort"), []);
  }
});

test("a feed outlasts its timeout, and its cursor follows empty pages", async (t) => {
  const page = (next) => [200, { events: [], next, more: false }];
  const { paths, url } = await scripted(t, page("a"), null, null, page("b"), [410, {}]);
  // Every attempt finds the call's time used up.
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + paths.length * 60_000);
  const feed = new Client(url).events();
  await assert.rejects(feed[Symbol.asyncIterator]().next(), { reason: "http-410" });
  assert.equal(feed.cursor, "b");
  const cursors = paths.map((path) => new URL(path, url).searchParams.get("after"));
  assert.deepEqual(cursors, [null, "a", "a", "a", "b"]);
});

test("an unanswered deletion is repeated only with a revision", async (t) => {
  const { paths, url } = await scripted(t, null, null, [200, { item: "x" }]);
  const client = new Client(url);
  await assert.rejects(client.deleteItem("x"), { reason: "outcome-unknown" });
  assert.equal(paths.length, 1);
  await client.deleteItem("x", { ifMatch: 1 });
  assert.equal(paths.length, 3);
});
