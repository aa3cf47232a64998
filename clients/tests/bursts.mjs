// The TypeScript client's bounds on requests in flight, against servers that answer on command.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { on, once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { createServer as createTcpServer } from "node:net";
import { test } from "node:test";
import { Client } from "holdfast-client";

const load = createRequire(new URL("../../.ci/", import.meta.url));
const PATIENT = { timeoutMs: 60_000, attemptTimeoutMs: 60_000 };

/** Starts a server. `next` resolves to its next request, which waits for `answer` or `drop`. */
async function serve(t) {
  const server = createServer().listen(0, "127.0.0.1");
  const requests = on(server, "request");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  async function next() {
    const [{ url, headers, socket }, response] = (await requests.next()).value;
    const answer = () => response.end('{"events":[],"next":"c","extends_left":0}');
    return { url, headers, key: headers["idempotency-key"], answer, drop: () => socket.destroy() };
  }
  return { url: `http://127.0.0.1:${server.address().port}`, next };
}

test("waits for events and other calls never wait for each other", async (t) => {
  const { url, next } = await serve(t);
  const client = new Client(url, { ...PATIENT, inFlightMax: 1 });
  const poll = () => client.request("GET", "/v1/events?wait_ms=20000");
  const calls = [poll()];
  const requests = [await next()];
  calls.push(client.confirm("h", { key: "a" }));
  requests.push(await next());
  calls.push(poll());
  requests.push(await next());
  assert.deepEqual(
    requests.map(({ key }) => key),
    [undefined, "a", undefined],
  );
  requests.forEach(({ answer }) => answer());
  await Promise.all(calls);
});

test("a reader that is aborted in the queue sends nothing and keeps no slot", async (t) => {
  const { url, next } = await serve(t);
  const client = new Client(url, { ...PATIENT, inFlightMax: 1 });
  const first = client.request("POST", "/v1/any", {}, "a");
  const stop = new AbortController();
  const page = client.events({ follow: false, signal: stop.signal }).pages().next();
  const last = client.request("POST", "/v1/any", {}, "b");
  stop.abort();
  assert.equal((await page).done, true);
  for (const [key, call] of Object.entries({ a: first, b: last })) {
    const request = await next();
    assert.equal(request.key, key);
    request.answer();
    await call;
  }
});

test("a call in doubt goes before new calls", async (t) => {
  t.mock.method(Math, "random", () => 0);
  const { url, next } = await serve(t);
  const client = new Client(url, { ...PATIENT, inFlightMax: 1 });
  const keys = Array.from({ length: 200 }, (_, at) => `k${at}`);
  const calls = keys.map((key) => client.release("h", { key }));
  (await next()).drop();
  const order = [];
  while (order.length < keys.length) {
    const { key, answer } = await next();
    order.push(key);
    answer();
  }
  assert.ok(order.indexOf("k0") < 100, order.join());
  assert.ok((await Promise.all(calls)).every(({ outcome }) => outcome === "done"));
});

test("a call that was sent once stays unknown, and so does one with `again`", async (t) => {
  const { url, next } = await serve(t);
  const client = new Client(url, { timeoutMs: 1_500, attemptTimeoutMs: 9_000, inFlightMax: 1 });
  const calls = [{ key: "a" }, { key: "b" }, { key: "c" }, { key: "d", again: true }];
  const results = Promise.all(calls.map((options) => client.release("h", options)));
  // An exchange is urgent, and so waits behind the releases.
  const exchange = { key: "e", returns: { hold: "h", quantity: 1 }, confirm: true };
  const placed = client.place("x", exchange);
  (await next()).drop();
  const outcomes = [...(await results), await placed].map((it) => it.reason ?? it.outcome);
  assert.deepEqual(outcomes, ["unknown", "unknown", "unavailable", "unknown", "unavailable"]);
});

test("a process without a free descriptor has sent nothing", async (t) => {
  const { url } = await serve(t);
  const program = `
    const { Client } = require("holdfast-client");
    const client = new Client("${url}", { timeoutMs: 500 });
    const { stdout } = process;
    fetch("data:,").then(async () => {
      // Merely taking all descriptors would leave one that another thread closes later.
      require("node:child_process").execSync("prlimit --nofile=3 --pid " + process.pid);
      stdout.write(JSON.stringify(await client.confirm("h", { key: "k" })));
    });`;
  const options = { cwd: import.meta.dirname };
  const result = JSON.parse(execFileSync(process.execPath, ["-e", program], options));
  assert.equal(result.reason, "unavailable", result.detail);
  assert.match(result.detail, /EMFILE/);
});

test("a dispatcher that may look at each request gets each", async (t) => {
  const { Agent, Pool, getGlobalDispatcher, setGlobalDispatcher } = load("undici");
  const usual = getGlobalDispatcher();
  t.after(() => setGlobalDispatcher(usual));
  const { url, next } = await serve(t);
  const client = new Client(url, PATIENT);
  const mark = (dispatch) => (options, handler) =>
    dispatch({ ...options, headers: { ...options.headers, seen: "yes" } }, handler);
  class Subclass extends Agent {
    dispatch(options, handler) {
      return mark(super.dispatch.bind(this))(options, handler);
    }
  }
  const factory = (origin) => new Pool(origin).compose(mark);
  const watchers = [new Agent().compose(mark), new Subclass(), new Agent({ factory })];
  const seen = [];
  // The plain agent leaves the client a connection of its own, which it must give up.
  for (const dispatcher of [new Agent(), ...watchers]) {
    setGlobalDispatcher(dispatcher);
    const call = client.confirm("h", { key: "k" });
    const { headers, answer } = await next();
    seen.push(headers.seen);
    answer();
    assert.equal((await call).outcome, "done");
  }
  assert.deepEqual(seen, [undefined, "yes", "yes", "yes"]);
});

test("a request whose connection never opened was not sent, and its dial ends", async (t) => {
  // The server never answers the handshake of TLS.
  const server = createTcpServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  const client = new Client(`https://127.0.0.1:${server.address().port}`, { timeoutMs: 1_000 });
  const call = client.confirm("h", { key: "k" });
  const [socket] = await once(server, "connection");
  await once(socket, "close", { signal: AbortSignal.timeout(8_000) });
  assert.equal((await call).reason, "unavailable");
});

test("the bound must be a positive integer", () => {
  for (const inFlightMax of [0, -1, 1.5, NaN, Infinity, "8"]) {
    assert.throws(() => new Client("http://127.0.0.1:1", { inFlightMax }), /inFlightMax/);
  }
});

test("a call near its deadline does not shorten the batch of later calls", async (t) => {
  const { url, next } = await serve(t);
  const client = new Client(url, { timeoutMs: 60_000, attemptTimeoutMs: 20_000 });
  const early = client.confirm("h", { key: "early" });
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 50_000);
  const later = client.confirm("h", { key: "later" });
  const { key, headers, answer } = await next();
  assert.deepEqual([key, Number(headers["holdfast-deadline-ms"]) > 10_000], ["later", true]);
  answer();
  assert.deepEqual([(await early).reason, (await later).outcome], ["unavailable", "done"]);
});
