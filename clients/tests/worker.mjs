// A shop in workerd, whose requests share one client. test_workerd.py supplies the two imports.
import holdfast from "holdfast.js";
import settings from "settings.json";

const client = new holdfast.Client(settings.nodes, settings.options);

/** Buys one unit. The payment takes a turn of the event loop, as a provider's call does. */
function checkout(key) {
  const charge = () => new Promise((resolve) => setTimeout(resolve, 1, true));
  const refund = () => {};
  return client.checkout({ buyer: key, lines: [{ item: "x" }] }, { key, charge, refund });
}

/** Begins a placement, and more reads and waits for events than the client has slots for. */
function beginCalls() {
  const calls = [client.place("other", { key: "left" })];
  for (let count = 0; count < 260; count++) {
    calls.push(client.getItem("x"), client.request("GET", "/v1/events?after=now&wait_ms=20000"));
  }
  return Promise.allSettled(calls);
}

const routes = {
  checkout: (keys) => Promise.all(keys.map(checkout)),
  events: () => client.request("GET", "/v1/events?wait_ms=20000"),
  wait: beginCalls,
  async return() {
    void beginCalls();
    await new Promise((resolve) => setTimeout(resolve, 1));
    return "returned";
  },
  // Like a limit on CPU time, this ends the request before its microtasks have run.
  abort(_, context) {
    void beginCalls();
    context.abort();
  },
};

export default {
  async fetch(request, _, context) {
    const route = routes[new URL(request.url).pathname.slice(1)];
    return Response.json(await route(await request.json(), context));
  },
};
