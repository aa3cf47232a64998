// Lists the orders and holds that make up one item's figure "Held for buyers".
import { ReadError, read } from "./api.js";
import { sum } from "./chart.js";
import { linkTo, plural, show } from "./dom.js";
import { ORDERS_SHOWN } from "./order.js";
import { readHold } from "./search.js";

/** @type {import("./search.js").Finder} */
export async function listHeld(item, { cursor = "" }) {
  show("held-item", linkTo("item", item));
  /** @type {{holds: import("./hold.js").Hold[], next_cursor?: string} | ReadError} */
  const page = await read("v1/holds", { item, state: "held", limit: String(ORDERS_SHOWN), cursor });
  if (page instanceof ReadError) return page;
  const { holds: lines, next_cursor: next } = page;
  const wholes = await Promise.all(lines.map(wholeOf));
  // An order may have several lines of the item.
  const holds = [...new Map(wholes.map((hold) => [hold.id, hold])).values()];
  const orders = holds.filter(({ order }) => order).length;
  const units = plural(sum(lines.map(({ quantity }) => quantity)), "unit");
  const remark = `${units} held in ${plural(orders, "order")} and `
    + `${plural(holds.length - orders, "hold")}${next || cursor ? " on this page" : ""}.`;
  const pages = [
    next ? linkTo("held", item, "Next page", { cursor: next }) : [],
    cursor ? linkTo("held", item, "First page") : [],
  ].flat();
  return { holds, remark, pages };
}

/** Returns a line's order or cart, if that can be read. @param {import("./hold.js").Hold} line */
async function wholeOf(line) {
  const whole = line.cart ? await readHold(line.cart) : line;
  return whole instanceof ReadError ? line : whole;
}
