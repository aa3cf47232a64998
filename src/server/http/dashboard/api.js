// Calls the API of the node that served the page. Only pause.js sends anything but GET.

/** A node that takes longer counts as unreachable. The API's own deadline is 2 s. */
const TIMEOUT_MS = 4000;

/** Counts the page's calls, so that a view can tell what a read has cost. */
export let callsSent = 0;

/** A failed call. `status` is 0 if no response arrived. */
export class ReadError extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @param {"token" | "tenant"} name */
export function credential(name) {
  try {
    return sessionStorage.getItem(`holdfast-${name}`) ?? "";
  } catch {
    return ""; // The browser blocks storage. An open cluster needs none.
  }
}

/**
 * Keeps the credentials for this tab, and reloads so that nothing of the previous tenant remains.
 * @param {string} token @param {string} tenant
 */
export function signIn(token, tenant) {
  sessionStorage.setItem("holdfast-token", token);
  sessionStorage.setItem("holdfast-tenant", tenant);
  if (location.hash === "#access") history.replaceState(null, "", "#sale");
  location.reload();
}

/** @param {string} item @param {string} tail */
export const itemPath = (item, tail = "") => `v1/items/${encodeURIComponent(item)}${tail}`;

/**
 * @template T
 * @param {string} path Relative to the page, so that a proxy may serve the node under a prefix.
 * @param {Record<string, string | string[]>} parameters Empty values are left out.
 * @returns {Promise<T | ReadError>}
 */
export const read = (path, parameters = {}) => send("GET", path, parameters);

/**
 * @template T
 * @param {"GET" | "POST"} method @param {string} path
 * @param {Record<string, string | string[]>} parameters
 * @returns {Promise<T | ReadError>}
 */
export async function send(method, path, parameters = {}) {
  callsSent += 1;
  const query = Object.entries(parameters)
    .flatMap(([name, values]) => [values].flat().filter(Boolean)
      .map((value) => `${name}=${encodeURIComponent(value)}`))
    .join("&");
  const headers = new Headers();
  if (credential("token")) headers.set("Authorization", `Bearer ${credential("token")}`);
  if (credential("tenant")) headers.set("Holdfast-Tenant", credential("tenant"));
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const url = query ? `${path}?${query}` : path;
    const response =
      await fetch(url, { method, headers, signal, cache: "no-store", redirect: "error" });
    const isJson = response.headers.get("Content-Type")?.includes("json");
    const body = await (isJson ? response.json() : response.text());
    if (response.ok) return body;
    return new ReadError(response.status, body.detail ?? `The answer was HTTP ${response.status}.`);
  } catch {
    return new ReadError(0, "The node that serves this page does not answer.");
  }
}
