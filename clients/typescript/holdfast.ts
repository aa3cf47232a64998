/**
 * A client for Holdfast in one file. Needs only `fetch`, as in Node.js 20.
 *
 * Every retry repeats the same idempotency key. A timeout is never reported as a refusal:
 * after an unanswered attempt, `Client.place` voids the key before it says no.
 */

export type Json = Record<string, unknown>;

/** Units set aside for a buyer. Times are RFC 3339 text. */
export interface Hold {
  id: string;
  item: string;
  state: "waiting" | "held" | "sold" | "released" | "expired" | "returned";
  quantity: number;
  sold: number;
  region: string;
  placed_at: string;
  expires_at: string;
  expires_in_ms: number;
  extends_left: number;
  revision: number;
  buyer?: string;
  reference?: string;
  ahead?: number;
  units?: string[];
  adjacent?: boolean;
  lines?: Hold[];
  cart?: string;
}

/** The key has a hold. `replayed` is true if an earlier attempt made it. */
export interface Held {
  outcome: "held";
  hold: Hold;
  replayed: boolean;
}

/** The key's hold is in the waiting list. Charge nothing before it is held. */
export interface Waiting {
  outcome: "waiting";
  hold: Hold;
  replayed: boolean;
}

/** The hold was changed. `replayed` is true if an earlier attempt changed it. */
export interface Done {
  outcome: "done";
  hold: Hold;
  replayed: boolean;
}

/** A definite no. `reason` is a problem's slug, such as `sold-out`, or `unavailable`. */
export interface Refused {
  outcome: "refused";
  reason: string;
  detail: string;
  problem: Json;
}

/** The call may still take effect. Repeat it with the same key and `again: true`. */
export interface Unknown {
  outcome: "unknown";
  key: string;
  detail: string;
}

export type Changed = Done | Refused | Unknown;

export interface Keyed {
  /** 1 to 128 printable ASCII characters; anything else rejects with a `RangeError`. */
  key: string;
  /** Set this if an earlier call with the key has no known result. */
  again?: boolean;
}

/** The units to take from one item. Without `units`, a distinct item gives its best. */
export interface UnitSelection {
  /** Defaults to 1, or to the number of `units`. */
  quantity?: number;
  units?: readonly string[];
  category?: string;
  section?: string;
  row?: string;
  adjacent?: boolean;
}

/** A further item of a cart. */
export interface Line extends UnitSelection {
  item: string;
  region?: string;
}

/** Some of a hold's units: a number, or names on a distinct item. Defaults to all. */
export type Part = Pick<UnitSelection, "quantity" | "units">;

export interface PlaceOptions extends Keyed, UnitSelection {
  /** Makes the hold a cart, which is held, confirmed and released as one. Needs `buyer`. */
  lines?: readonly Line[];
  buyer?: string;
  region?: string;
  ttl_ms?: number;
  reference?: string;
}

export interface ClientOptions {
  token?: string;
  tenant?: string;
  /** Bounds a whole call. Defaults to 10,000. */
  timeoutMs?: number;
  /** Bounds one attempt. Defaults to 2,000. */
  attemptTimeoutMs?: number;
}

/** `Client.request` failed. `reason` is a slug, `unavailable` or `outcome-unknown`. */
export class HoldfastError extends Error {
  readonly reason: string;
  readonly problem: Json;

  constructor(reason: string, detail: string, problem: Json) {
    super(`${reason}: ${detail}`);
    this.name = "HoldfastError";
    this.reason = reason;
    this.problem = problem;
  }
}

const BATCH_MAX = 500;
/** The node answers by the deadline; the answer then needs time to arrive. */
const GRACE_MS = 50;
/** These refusals hold for every copy of a request, including one that is still in transit. */
const FINAL = ["key-voided", "idempotency-key-reused", "hold-confirmed", "hold-released"];
/** Error codes which prove that no request was sent. */
const NOT_SENT = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT"];

/** The result of one attempt. `retry` means that nothing was taken. */
interface Attempt {
  kind: "ok" | "refused" | "retry" | "unanswered";
  detail: string;
  body: Json;
  slug: string;
  replayed: boolean;
  backOff: boolean;
}

/** The last attempt of a call, and whether any attempt went unanswered. */
interface Attempts {
  last: Attempt;
  doubt: boolean;
}

interface Call {
  method: string;
  path: string;
  body?: Json;
  key?: string;
}

/** One attempt to place, waiting to be sent alone or in a batch. */
interface Placement {
  item: string;
  call: Call;
  until: number;
  resolve: (result: Attempt | Promise<Attempt>) => void;
}

function attempt(kind: Attempt["kind"], detail: string, more: Partial<Attempt> = {}): Attempt {
  return { kind, detail, body: {}, slug: "", replayed: false, backOff: false, ...more };
}

function asObject(value: unknown): Json | undefined {
  return typeof value === "object" && value !== null ? (value as Json) : undefined;
}

function asText(value: unknown): string {
  return typeof value === "string" ? value : "";
}

function classify(status: number, json: unknown, replayed: boolean): Attempt {
  const body = asObject(json) ?? {};
  if (status >= 200 && status < 300) {
    if (body !== json) return attempt("unanswered", `${status} without a JSON body`);
    return attempt("ok", "", { body, replayed });
  }
  const slug = asText(body.type).split("/problems/")[1] ?? "";
  const detail = slug ? `${status} ${slug}: ${asText(body.detail)}` : `HTTP status ${status}`;
  // Only Holdfast's own 503 promises that nothing was taken; a proxy's does not.
  if (status >= 500 && !(status === 503 && slug)) return attempt("unanswered", detail, { body });
  const staysPaused =
    slug === "item-paused" && (body.reason === "operator" || body.reason === "invariant");
  // A cart that lost a line has been released, which uses up its key.
  const spent = "line" in body && body.retry_same_key === false;
  if ([421, 425, 429, 503].includes(status) && !staysPaused && !spent) {
    return attempt("retry", detail, { body, backOff: status === 429 || slug === "overloaded" });
  }
  return attempt("refused", detail, { body, slug: slug || `http-${status}` });
}

function refusal({ kind, slug, detail, body }: Attempt): Refused {
  const reason = kind === "refused" ? slug : "unavailable";
  return { outcome: "refused", reason, detail, problem: body };
}

function selection({ quantity, units, category, section, row, adjacent }: UnitSelection): Json {
  return { quantity: quantity ?? units?.length ?? 1, units, category, section, row, adjacent };
}

function segment(name: string): string {
  // `fetch` resolves these two like directory names, however they are encoded.
  if (name === "." || name === "..") throw new RangeError(`"${name}" cannot be part of a path`);
  return encodeURIComponent(name);
}

function checkHeader(name: string, value: unknown): string {
  if (typeof value === "string" && /^[!-~]([ -~]{0,126}[!-~])?$/.test(value)) return value;
  throw new RangeError(`${name} needs 1 to 128 printable ASCII characters, no space at an end`);
}

/** Runs `task` after the requests that have already arrived, without a timer where possible. */
function soon(task: () => void): void {
  const { setImmediate } = globalThis as { setImmediate?: (task: () => void) => unknown };
  (setImmediate ?? queueMicrotask)(task);
}

/** A connection to one cluster. Use one for the whole process. */
export class Client {
  readonly #nodes: string[];
  readonly #headers: Record<string, string> = { "content-type": "application/json" };
  readonly #timeoutMs: number;
  readonly #attemptTimeoutMs: number;
  #current = 0;
  #queue: Placement[] = [];

  /** Throws a `RangeError` for a malformed address, token or tenant. */
  constructor(nodes: string | readonly string[], options: ClientOptions = {}) {
    const urls = typeof nodes === "string" ? nodes.split(",") : nodes;
    this.#nodes = urls.map((url) => url.trim().replace(/\/$/, ""));
    const all = (scheme: RegExp): boolean => this.#nodes.every((url) => scheme.test(url));
    if (urls.length === 0 || !(all(/^http:\/\/./i) || all(/^https:\/\/./i))) {
      throw new RangeError("nodes must all be http://host:port or all be https://host:port");
    }
    if (options.token !== undefined) {
      this.#headers.authorization = `Bearer ${checkHeader("token", options.token.trim())}`;
    }
    if (options.tenant !== undefined) {
      this.#headers["holdfast-tenant"] = checkHeader("tenant", options.tenant);
    }
    this.#timeoutMs = options.timeoutMs ?? 10_000;
    this.#attemptTimeoutMs = options.attemptTimeoutMs ?? 2_000;
  }

  /** Sets units aside. Placements from one turn of the event loop travel as one batch. */
  place(item: string, options: PlaceOptions): Promise<Held | Refused | Unknown> {
    return this.#place(item, options);
  }

  /**
   * Like `place`, but joins the item's waiting list if too few units are free.
   * Repeat the call with `again: true` to see whether the hold has its units.
   */
  async placeOrWait(
    item: string,
    options: PlaceOptions & { buyer: string; wait_ms: number },
  ): Promise<Held | Waiting | Refused | Unknown> {
    const placed = await this.#place(item, options, options.wait_ms);
    const waits = placed.outcome === "held" && placed.hold.state === "waiting";
    return waits ? { ...placed, outcome: "waiting" } : placed;
  }

  async #place(
    item: string,
    options: PlaceOptions,
    waitMs?: number,
  ): Promise<Held | Refused | Unknown> {
    const { key, again, buyer, region, ttl_ms, reference } = options;
    const lines = options.lines?.length
      ? options.lines.map((line) => ({ ...line, ...selection(line) }))
      : undefined;
    const terms = { buyer, region, ttl_ms, reference, lines, wait_ms: waitMs };
    const body = { ...selection(options), ...terms };
    const call = { method: "POST", path: `/v1/items/${segment(item)}/holds`, body, key };
    const voidPath = `/v1/receipts/${segment(checkHeader("key", key))}/void`;
    // A value that cannot be sent must throw here, not in a batch with other callers.
    JSON.stringify(body);
    const deadline = performance.now() + this.#timeoutMs;
    const timeToVoid = Math.min(this.#timeoutMs / 4, 1_000);
    const { last, doubt } = await this.#retry(
      // A cart cannot travel in a batch.
      (until) => (lines ? this.#send(call, until) : this.#submit(item, call, until)),
      deadline - timeToVoid,
    );
    if (last.kind === "ok") {
      return { outcome: "held", hold: last.body as unknown as Hold, replayed: last.replayed };
    }
    if (!(doubt || again) || FINAL.includes(last.slug) || last.slug === "hold-expired") {
      return refusal(last);
    }

    const voiding = { method: "POST", path: voidPath, body: { item, buyer, region }, key };
    const { last: receipt } = await this.#call(voiding, deadline);
    if (receipt.kind === "ok" && receipt.body.hold) {
      let hold = receipt.body.hold as Hold;
      const live = waitMs === undefined ? ["held", "sold"] : ["held", "sold", "waiting"];
      if (lines && live.includes(hold.state)) {
        // A receipt omits a cart's lines.
        const read = await this.#call({ method: "GET", path: `/v1/holds/${hold.id}` }, deadline);
        if (read.last.kind === "ok") hold = read.last.body as unknown as Hold;
      }
      if (live.includes(hold.state)) return { outcome: "held", hold, replayed: true };
      // The refusal of a line is the reason that its cart has ended.
      if ("line" in last.body) return refusal(last);
      const detail = `the key made ${hold.id}, which is ${hold.state}`;
      return { outcome: "refused", reason: `hold-${hold.state}`, detail, problem: {} };
    }
    if (receipt.body.state === "voided" || receipt.slug === "idempotency-key-reused") {
      return refusal(last);
    }
    const detail = `${last.detail}; the void failed too: ${receipt.detail}`;
    return { outcome: "unknown", key, detail };
  }

  /** Sells a hold, or some of its units. Refund nothing while the outcome is unknown. */
  confirm(
    holdId: string,
    options: Keyed & Part & { reacquire?: boolean; reference?: string },
  ): Promise<Changed> {
    return this.#change(holdId, "confirm", options);
  }

  /** Moves a hold's deadline to `ttl_ms` from now. */
  extend(holdId: string, options: Keyed & { ttl_ms?: number }): Promise<Changed> {
    return this.#change(holdId, "extend", options);
  }

  /** Gives a hold's units back. */
  release(holdId: string, options: Keyed & { reason?: string }): Promise<Changed> {
    return this.#change(holdId, "release", options);
  }

  /** Brings sold units back to stock: `quantity`, the named `units`, or all of them. */
  returnUnits(holdId: string, options: Keyed & Part): Promise<Changed> {
    return this.#change(holdId, "return", options);
  }

  /** Reads an item's figures. Rejects with a `HoldfastError`. */
  async availability(item: string, options: { linearizable?: boolean } = {}): Promise<Json> {
    const query = options.linearizable ? "?consistency=linearizable" : "";
    return this.request("GET", `/v1/items/${segment(item)}/availability${query}`);
  }

  /**
   * Makes any other call. Rejects with a `HoldfastError`.
   * An unanswered change is repeated only if it has a key.
   */
  async request(method: string, path: string, body?: Json, key?: string): Promise<Json> {
    if (key !== undefined) checkHeader("key", key);
    const { last, doubt } = await this.#call({ method, path, body, key });
    if (last.kind === "ok") return last.body;
    const reason = doubt && method !== "GET" ? "outcome-unknown" : refusal(last).reason;
    throw new HoldfastError(reason, last.detail, last.body);
  }

  async #change(
    holdId: string,
    verb: string,
    { key, again, ...body }: Keyed & { reacquire?: boolean },
  ): Promise<Changed> {
    checkHeader("key", key);
    const path = `/v1/holds/${segment(holdId)}/${verb}`;
    const { last, doubt } = await this.#call({ method: "POST", path, body, key });
    if (last.kind === "ok") {
      return { outcome: "done", hold: last.body as unknown as Hold, replayed: last.replayed };
    }
    // With `reacquire`, a copy that is still in transit can sell an expired hold.
    const final = FINAL.includes(last.slug) || (last.slug === "hold-expired" && !body.reacquire);
    if ((doubt || again) && !final) return { outcome: "unknown", key, detail: last.detail };
    return refusal(last);
  }

  #call(call: Call, deadline = performance.now() + this.#timeoutMs): Promise<Attempts> {
    const idempotent = call.method === "GET" || call.key !== undefined;
    return this.#retry((until) => this.#send(call, until), deadline, idempotent);
  }

  async #retry(
    send: (until: number) => Promise<Attempt>,
    deadline: number,
    idempotent = true,
  ): Promise<Attempts> {
    let last = attempt("retry", "no time was left for an attempt");
    let doubt = false;
    for (let pause = 10; performance.now() + 2 < deadline; pause = Math.min(pause * 2, 500)) {
      last = await send(Math.min(deadline, performance.now() + this.#attemptTimeoutMs));
      doubt ||= last.kind === "unanswered";
      if (last.kind === "ok" || last.kind === "refused" || (doubt && !idempotent)) break;
      const wait = Math.random() * pause + (last.backOff ? 500 : 0);
      const left = Math.max(deadline - performance.now(), 0);
      await new Promise((resolve) => setTimeout(resolve, Math.min(wait, left)));
    }
    return { last, doubt };
  }

  #submit(item: string, call: Call, until: number): Promise<Attempt> {
    return new Promise((resolve) => {
      if (this.#queue.push({ item, call, until, resolve }) > 1) return;
      soon(() => {
        const queue = this.#queue;
        this.#queue = [];
        for (let at = 0; at < queue.length; at += BATCH_MAX) {
          void this.#sendBatch(queue.slice(at, at + BATCH_MAX));
        }
      });
    });
  }

  async #sendBatch(batch: Placement[]): Promise<void> {
    const node = this.#current;
    const operations = batch.map(({ item, call }) => {
      return { op: "place", key: call.key, item, ...call.body };
    });
    const call = { method: "POST", path: "/v1/holds:batch", body: { operations } };
    const until = Math.min(...batch.map((placement) => placement.until));
    const whole = batch.length > 1 ? await this.#send(call, until) : undefined;
    for (const [at, placement] of batch.entries()) {
      if (whole === undefined || whole.kind === "refused") {
        // One caller's oversized value must not refuse the others.
        placement.resolve(this.#send(placement.call, placement.until));
      } else if (whole.kind === "ok") {
        const own = asObject(asObject(whole.body.results)?.[at]) ?? { status: 200 };
        const result = classify(Number(own.status), own.problem ?? own.hold, own.replayed === true);
        placement.resolve(this.#leaveIfFailing(node, result));
      } else {
        placement.resolve(whole);
      }
    }
  }

  async #send({ method, path, body, key }: Call, until: number): Promise<Attempt> {
    const node = this.#current;
    const url = this.#nodes[node] ?? "";
    const left = Math.min(Math.max(Math.floor(until - performance.now()), 1), 30_000);
    const headers = new Headers({ ...this.#headers, "holdfast-deadline-ms": String(left) });
    if (key !== undefined) headers.set("idempotency-key", key);
    const request = { method, headers, body: body && JSON.stringify(body) };
    try {
      const signal = AbortSignal.timeout(left + GRACE_MS);
      const response = await fetch(url + path, { ...request, signal, redirect: "manual" });
      const json: unknown = await response.json().catch(() => undefined);
      const replayed = response.headers.get("idempotent-replayed") === "true";
      return this.#leaveIfFailing(node, classify(response.status, json, replayed));
    } catch (error) {
      const cause = asObject(asObject(error)?.cause ?? error) ?? {};
      const kind = NOT_SENT.includes(asText(cause.code)) ? "retry" : "unanswered";
      const detail = `${url}: ${asText(cause.message) || asText(cause.code)}`;
      return this.#leaveIfFailing(node, attempt(kind, detail));
    }
  }

  #leaveIfFailing(node: number, result: Attempt): Attempt {
    if (this.#current === node && (result.kind === "retry" || result.kind === "unanswered")) {
      this.#current = (node + 1) % this.#nodes.length;
    }
    return result;
  }
}
