// The TypeScript client's bounds on requests in flight, against servers that answer on command.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { on, once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Client } from "holdfast-client";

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
  const first = client.confirm("h", { key: "a" });
  const stop = new AbortController();
  const page = client.events({ follow: false, signal: stop.signal }).pages().next();
  const last = client.confirm("h", { key: "b" });
  stop.abort();
  assert.equal((await page).done, true);
  for (const [key, call] of Object.entries({ a: first, b: last })) {
    const request = await next();
    assert.equal(request.key, key);
    request.answer();
    assert.equal((await call).outcome, "done");
  }
});

test("a call in doubt goes before new calls", async (t) => {
  t.mock.method(Math, "random", () => 0);
  const { url, next } = await serve(t);
  const client = new Client(url, { ...PATIENT, inFlightMax: 1 });
  const keys = Array.from({ length: 200 }, (_, at) => `k${at}`);
  const calls = keys.map((key) => client.confirm("h", { key }));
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
  const results = Promise.all(calls.map((options) => client.confirm("h", options)));
  const placed = client.place("x", { key: "e" });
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
      try { for (;;) require("node:fs").openSync("/dev/null"); } catch {}
      stdout.write(JSON.stringify(await client.confirm("h", { key: "k" })));
    });`;
  const limited = ["-c", 'ulimit -n 64 && exec "$0" -e "$1"', process.execPath, program];
  const result = JSON.parse(execFileSync("sh", limited, { cwd: import.meta.dirname }));
  assert.equal(result.reason, "unavailable", result.detail);
  assert.match(result.detail, /EMFILE/);
});

test("the bound must be a positive integer", () => {
  for (const inFlightMax of [0, -1, 1.5, NaN, Infinity, "8"]) {
    assert.throws(() => new Client("http://127.0.0.1:1", { inFlightMax }), /inFlightMax/);
  }
});
