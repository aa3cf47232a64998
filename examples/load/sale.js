// A flash sale for k6: buyers race for a new item, and the winners pay. See README.md.
import { sleep } from "k6";
import execution from "k6/execution";
import http from "k6/http";
import { Counter } from "k6/metrics";

const NODES = (__ENV.HOLDFAST_URL || "http://127.0.0.1:7101")
  .split(",")
  .map((url) => url.trim().replace(/\/$/, ""));
const TOKEN = __ENV.HOLDFAST_TOKEN_FILE && open(__ENV.HOLDFAST_TOKEN_FILE).trim();
const STOCK = setting("STOCK", 100);
const BUYERS = setting("BUYERS", 10000);
const RETRY_FOR_MS = 10000;

const sold = new Counter("sold");
const oversold = new Counter("oversold");
const failedBuyers = new Counter("failed_buyers");
const passedAudits = new Counter("passed_audits");

/** @type {import("k6/options").Options} */
export const options = {
  vus: Math.min(setting("CONNECTIONS", 64), BUYERS),
  iterations: BUYERS,
  // The default tag `url` would make one time series for each hold.
  systemTags: ["name", "status"],
  thresholds: {
    "http_req_duration{name:place}": [`p(95)<${setting("P95_MS", 100)}`],
    sold: [`count==${Math.min(STOCK, BUYERS)}`],
    oversold: ["count==0"],
    failed_buyers: ["count==0"],
    passed_audits: ["count==1"],
  },
};

http.setResponseCallback(http.expectedStatuses(200, 201, 409));

/**
 * Reads a positive integer from the environment.
 * @param {string} name
 * @param {number} fallback
 */
function setting(name, fallback) {
  const value = Number(__ENV[name] || fallback);
  if (!Number.isSafeInteger(value) || value < 1) {
    throw new Error(`${name} must be a positive integer, not ${__ENV[name]}`);
  }
  return value;
}

/**
 * Sends a request. Without a definite answer, repeats it on the next node with the same key.
 * @param {string} name The request's tag, and the prefix of its idempotency key.
 * @param {string} method
 * @param {string} path
 * @param {object} [body]
 * @param {string} [buyer]
 */
function call(name, method, path, body, buyer) {
  const headers = {
    "content-type": "application/json",
    ...(buyer && { "idempotency-key": `${name}-${buyer}` }),
    ...(TOKEN && { authorization: `Bearer ${TOKEN}` }),
  };
  const params = { headers, tags: { name }, timeout: "5s" };
  const deadline = Date.now() + RETRY_FOR_MS;
  for (let node = __VU; ; node++) {
    const url = NODES[node % NODES.length] + path;
    const response = http.request(method, url, body ? JSON.stringify(body) : null, params);
    if (![0, 429, 502, 503, 504].includes(response.status) || Date.now() > deadline) {
      return response;
    }
    sleep(Math.random() * 0.1);
  }
}

/** Creates the item and returns its path. */
export function setup() {
  const item = `/v1/items/k6-${Date.now()}`;
  const created = call("create", "PUT", item, { total: STOCK });
  if (created.status !== 200 && created.status !== 201) {
    execution.test.abort(`cannot create ${item}: ${created.body || created.error}`);
  }
  return item;
}

/** @param {string} item */
export default function buy(item) {
  const buyer = `buyer-${execution.scenario.iterationInTest}`;
  let response = call("place", "POST", `${item}/holds`, { quantity: 1, buyer }, buyer);
  if (response.status === 409 && String(response.json("type")).endsWith("/sold-out")) return;
  if (response.status === 200 || response.status === 201) {
    response = call("confirm", "POST", `/v1/holds/${response.json("id")}/confirm`, {}, buyer);
  }
  (response.status === 200 ? sold : failedBuyers).add(1);
}

/** @param {string} item */
export function teardown(item) {
  const audit = call("audit", "GET", `${item}/audit`);
  if (audit.status !== 200) execution.test.abort(`no audit: ${audit.body || audit.error}`);
  const taken = Number(audit.json("held")) + Number(audit.json("sold"));
  oversold.add(Math.max(0, taken - STOCK));
  passedAudits.add(audit.json("conserved") === true && taken === Math.min(STOCK, BUYERS));
}
