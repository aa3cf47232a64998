// Finds the orders with a number, one by its id or that of a line, and the orders to ship.
import { ReadError, read } from "./api.js";
import { linkTo, plural } from "./dom.js";
import { NOTHING_ASKED, isHoldId, readHold } from "./search.js";

/**
 * @typedef {{orders: import("./hold.js").Hold[], next_cursor?: string, omits_old_sales?: boolean,
 *   single_holds?: number}} OrderPage
 */

export const ORDERS_SHOWN = 20;
const NO_ORDER = "No order has this number or id. Upper and lower case differ. Old orders are "
  + "forgotten unless the history keeps them. Find carts and single holds by their buyer.";

/** @type {import("./search.js").Finder} */
export async function findOrders(subject) {
  if (!subject) return NOTHING_ASKED;
  if (isHoldId(subject)) {
    const found = await findOrderById(subject);
    if (!(found instanceof ReadError) || found.status !== 404) return found;
  }
  /** @type {OrderPage | ReadError} */
  const page = await read("v1/orders", { reference: subject });
  if (page instanceof ReadError) return page;
  const current = page.orders.filter(({ replaced_by }) => !replaced_by);
  const replaced = page.orders.filter(({ replaced_by }) => replaced_by);
  const versions = replaced.length ? `, and ${plural(replaced.length, "earlier version")}` : "";
  const remark = page.next_cursor
    ? `This list is incomplete: it has only the newest ${plural(page.orders.length, "order")}.`
    : `${plural(current.length, "order")} with this number${versions}.`;
  return { holds: [...current, ...replaced], remark: page.orders.length ? remark : NO_ORDER };
}

/** Reads one page. @type {import("./search.js").Finder} */
export async function findOrdersToShip(cursor) {
  /** @type {OrderPage | ReadError} */
  const page = await read("v1/orders", { unshipped: "true", limit: String(ORDERS_SHOWN), cursor });
  if (page instanceof ReadError) return page;
  const { orders, next_cursor: next, single_holds } = page;
  const pages = [
    next ? linkTo("ship", next, "Next page") : [],
    cursor ? linkTo("ship", "", "First page") : [],
  ].flat();
  const found = plural(orders.length, cursor ? "further order" : "order");
  const sentences = [
    `${found} to ship${next ? " on this page" : ""}.`,
    single_holds && `Also to ship, and not listed: ${plural(single_holds, "paid single hold")}.`,
  ];
  return { holds: orders, remark: sentences.filter(Boolean).join(" "), pages };
}

/** @param {string} id */
async function findOrderById(id) {
  const hold = await readHold(id);
  if (hold instanceof ReadError) return hold;
  if (hold.order) return { holds: [hold], remark: "One order has this id." };
  const whole = hold.cart ? await readHold(hold.cart) : hold;
  if (whole instanceof ReadError && whole.status !== 404) return whole;
  return whole instanceof ReadError || !whole.order
    ? { holds: [hold], remark: "This hold belongs to no known order." }
    : { holds: [whole], remark: "A line of this order has this id." };
}
