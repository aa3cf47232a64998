// Lists the newest orders, or those in one state.
import { ReadError, read } from "./api.js";
import { linkTo, plural, show } from "./dom.js";
import { STATE_LABELS } from "./hold.js";
import { ORDERS_SHOWN } from "./order.js";

const ORDER_STATES = { all: "All", ...STATE_LABELS };
/** The most requests for one page, which come back empty where a state is rare. */
const EMPTY_PAGES_MAX = 10;

/**
 * Reads the page of a subject such as `held`, or `held/CURSOR`, and shows the filters.
 * @type {import("./search.js").Finder}
 */
export async function listOrders(subject, _options, isWanted) {
  const [word, start = ""] = subject.split("/");
  const filter = Object.hasOwn(ORDER_STATES, word) ? word : "all";
  const state = filter === "all" ? "" : filter;
  show("order-states", ...Object.entries(ORDER_STATES).map(([other, label]) => {
    const link = linkTo("orders", other, label);
    link.setAttribute("aria-current", String(other === filter));
    return link;
  }));

  const page = await readOrders(state, start, isWanted);
  if (page instanceof ReadError) return page;
  const { orders, next_cursor: next, omits_old_sales } = page;
  const pages = [
    next ? linkTo("orders", `${filter}/${next}`, "Older") : [],
    start ? linkTo("orders", filter, "Newest") : [],
  ].flat();
  const noun = [start && "older", state, "order"].filter(Boolean).join(" ");
  const sentences = [
    `${plural(orders.length, noun)}${next ? " on this page" : ""}, the newest first.`,
    !next && state === "held" && "Carts and single holds are no orders: find them by their buyer.",
    !next && omits_old_sales && "Paid orders that are past their retention are not listed.",
  ];
  return { holds: orders, remark: sentences.filter(Boolean).join(" "), pages };
}

/** @param {string} state @param {string} cursor @param {() => boolean} isWanted */
async function readOrders(state, cursor, isWanted) {
  for (let requests = 1; ; requests += 1) {
    /** @type {import("./order.js").OrderPage | ReadError} */
    const page = await read("v1/orders", { state, cursor, limit: String(ORDERS_SHOWN) });
    if (page instanceof ReadError || page.orders.length || !page.next_cursor) return page;
    if (requests === EMPTY_PAGES_MAX || !isWanted()) return page;
    cursor = page.next_cursor;
  }
}
