// The card of a hold, a cart or an order: its state in words, its relatives and its lines.
import { badge, clock, count, el, linkTo, plural, table, verbatim } from "./dom.js";

/**
 * @typedef {{id: string, item: string, state: string, quantity: number, sold: number,
 *   shipped?: number, units?: string[], buyer?: string, reference?: string, placed_at: string,
 *   confirm_reference?: string, release_reason?: string, expires_at: string, ahead?: number,
 *   wait_ms?: number, offered_at?: string, replaces?: string, cart?: string, line_count?: number,
 *   lines?: Hold[], included?: boolean, gathering?: boolean, returning?: boolean,
 *   came_back?: number, replaced_by?: string, order?: boolean, changes?: number, change?: number,
 *   ships?: boolean, to_ship?: number, unit_count?: number, short?: number,
 *   undeliverable?: {item: string, quantity: number}[], successor?: Hold, predecessor?: Hold,
 *   whole?: Hold}} Hold The page adds the last three members.
 */

/** The most lines that the link to an order names. */
const NAMED_LINES_MAX = 3;

/** @type {Record<string, "good" | "warn">} */
const HOLD_TONES = { sold: "good", held: "warn", waiting: "warn" };

/** @type {Record<string, string>} The states of an order. Its headline begins with the label. */
export const STATE_LABELS =
  { held: "Held", sold: "Sold", released: "Released", expired: "Expired", returned: "Returned" };

/** @param {Hold} hold */
export const withItsLines = (hold) => [hold, ...hold.lines ?? []];

/** Returns the holds that have units. An order has none of its own. @param {Hold} hold */
const partsOf = (hold) => withItsLines(hold).filter(({ order }) => !order);

/** @param {Hold | undefined} hold */
const viewOf = (hold) => hold?.order ? "order" : "buyer";

/** Names a hold's seats or units, or an order's first lines. @param {Hold} hold */
function contentsOf({ id, order, lines = [], units, quantity }) {
  if (!order) return units?.join(", ") ?? plural(quantity, "unit");
  const names = lines.filter(({ included }) => !included).map((line) =>
    line.units ? `${line.item} ${line.units.join(", ")}` : `${line.quantity} × ${line.item}`);
  const more = names.splice(NAMED_LINES_MAX).length;
  return (names.join("; ") || id) + (more ? ` and ${plural(more, "more line")}` : "");
}

/** Says what an order has taken the place of. @param {Hold} hold */
function predecessorLine({ buyer, predecessor: old }) {
  if (!old) return [];
  const link = linkTo("order", old.id, verbatim(old.order ? contentsOf(old) : old.item));
  const owner = old.buyer && old.buyer !== buyer
    ? [", passed on by ", linkTo("buyer", old.buyer)] : [];
  return [el("p", old.order ? "Replaces an order of " : "In exchange for ", link, ...owner)];
}

/** Says what has taken the place of a hold's units. @param {Hold} hold */
function successorLine({ order, item, buyer, state, replaced_by, successor }) {
  if (!replaced_by) return [];
  const verb = state === "sold" || state === "returned" ? "exchanged for" : "replaced by";
  const name = verbatim(successor ? contentsOf(successor) : replaced_by);
  const link = linkTo(viewOf(successor), replaced_by, name);
  const owner = successor?.buyer && successor.buyer !== buyer
    ? [", passed on to ", linkTo("buyer", successor.buyer)] : [];
  return el("p", order ? "Order" : verbatim(item), ` ${verb} `, link, ...owner, " ",
    successor ? holdBadge(successor) : "");
}

/** Sums up what a changed order has lost and gained, and what is to ship. @param {Hold} hold */
function summaryLines({ id, changes, lines = [], line_count, unit_count, short, undeliverable }) {
  /** @param {string} label @param {(line: Hold) => number | boolean | undefined} units */
  const summary = (label, units) => {
    const names = lines.filter(units).flatMap((line, at) => [at ? "; " : "",
      `${count(Number(units(line)))} × `, verbatim(line.item), line.included ? " (part)" : ""]);
    return names.length ? el("p", el("b", `${label}: `), ...names) : [];
  };
  const command = `holdfast order ship ${id} --line-count ${line_count} --unit-count ${unit_count}`;
  const erased = undeliverable?.flatMap(({ item, quantity }, at) =>
    [at ? "; " : "", `${count(quantity)} × `, verbatim(item)]);
  return [
    summary("Returned", (line) => changes && !line.included && line.quantity - line.sold),
    summary("Added", (line) => line.change && !line.included && line.quantity),
    summary("To ship", (line) => line.to_ship),
    summary("Short", (line) => line.short),
    erased ? el("p", el("b", "Paid, and deleted before it shipped: "), ...erased) : [],
    unit_count && !short && lines.some((line) => line.to_ship)
      ? el("p", el("b", "Before the parcel leaves: "), el("code", command)) : [],
  ].flat();
}

/** @param {Hold} hold */
const holdBadge = ({ state, replaced_by }) =>
  badge(HOLD_TONES[state] ?? "plain", state === "returned" && replaced_by ? "exchanged" : state);

/** Says what a hold, with its lines, means for its buyer. @param {Hold} hold */
function holdSentence(hold) {
  const [parts, deadline] = [partsOf(hold), clock(hold.expires_at)];
  const whole = hold.order ? "order" : "cart";
  // A bundle stands for its parts.
  const ordered = parts.filter((part) => part === hold || !part.included);
  // The quantity of a line that never ships may be cents, so the sentence counts only the line.
  const unsent = ordered.filter((part) => hold.order && part.ships === false && !part.units);
  const goods = ordered.filter((part) => !unsent.includes(part));
  /** @param {(part: Hold) => number} figure */
  const total = (figure) => goods.reduce((units, part) => units + figure(part), 0);
  /** @param {string | 0} first @param {Hold[]} lines */
  const beside = (first, lines) =>
    [first, lines.length && `${plural(lines.length, "line")} without shipping`]
      .filter(Boolean).join(" and ");
  const [quantity, sold] = [total((part) => part.quantity), total((part) => part.sold)];
  const units = beside(quantity && plural(quantity, "unit"), unsent);
  const shipped = total((part) => (part.shipped ?? 0) - (part.came_back ?? 0));
  if (hold.gathering) return `The ${whole} is still gathering its lines. Search again in a moment.`;
  if (hold.returning) return "A return is under way and has not reached every line yet.";
  if ((hold.line_count ?? 0) > (hold.lines?.length ?? 0)) {
    const lines = plural(hold.line_count ?? 0, hold.order ? "line" : "further line");
    return hold.order ? `The order is ${hold.state}. It has ${lines}, not all shown here.`
      : `A cart with ${lines}, not all shown here.`;
  }
  if (hold.state === "sold" && parts.some(({ state }) => state === "held")) {
    return "Sold: the confirmation has not reached every line yet.";
  }
  if (ordered.some((part) => part.sold)) {
    const share = sold === quantity || hold.changes
      ? plural(sold, "unit") : `${count(sold)} of ${plural(quantity, "unit")}`;
    const changes = hold.changes ? `, with ${plural(hold.changes, "change")}` : "";
    const shipping = shipped === sold ? ", all shipped" : `, ${count(shipped)} shipped`;
    const kept = unsent.filter((part) => part.sold);
    const sent = shipped ? shipping + (kept.length ? "," : "") : "";
    const owned = beside(sold && share + sent, kept);
    return hold.order && hold.state === "returned"
      ? `Returned${changes}, but the buyer still has ${owned}.`
      : `Sold${changes}: the buyer has ${owned}.`;
  }
  if (hold.order && hold.state === "sold") return emptiedSentence(hold);
  if (parts.some((part) => part.sold)) return "Returned, but some parts of a bundle stay sold.";
  const { state } = hold;
  if (withItsLines(hold).some((part) => part.replaced_by)) {
    if (hold.order && state === "returned") return "Returned, with an exchange: see each line.";
    if (hold.order) return `${STATE_LABELS[state]}: another order has replaced it.`;
    const verb = state === "returned" ? "Exchanged" : "Replaced";
    return `${verb}: another hold has taken its place.`;
  }
  const hasOnlyWaited = hold.wait_ms && !hold.offered_at;
  /** @type {Record<string, string>} */
  const sentences = {
    waiting: `Waiting: in the list for ${units} until ${deadline}, with `
      + `${plural(hold.ahead ?? 0, "hold")} ahead. Nothing is set aside yet.`,
    held: `Held: ${units} set aside until ${deadline}. The sale is not confirmed yet.`,
    released: hasOnlyWaited ? "Released: the place in the waiting list was given up."
      : `Released: the hold on ${units} was given up.`,
    expired: hasOnlyWaited ? `Expired: the wait ended at ${deadline} without units.`
      : `Expired: no confirmation came by ${deadline}, so ${units} went back to stock.`,
    returned: parts.some((part) => part.came_back) ? "Returned: the parcel came back."
      : "Returned: the sale was undone.",
  };
  return sentences[state] ?? state;
}

/**
 * Describes an order that stays sold because its lines came back one by one, in the words of
 * `holdfast order list`.
 * @param {Hold} order
 */
function emptiedSentence({ lines = [] }) {
  if (lines.some((line) => line.sold)) return "Sold: the buyer has only some parts of a bundle.";
  if (lines.every((line) => line.included || line.replaced_by)) {
    return "Sold, then exchanged: other units have taken the place of each line.";
  }
  return "Sold, then emptied: the buyer has no units left.";
}

/** @param {Hold} hold */
function holdCells(hold) {
  const { item, included, units, state, quantity, sold, shipped = 0, came_back } = hold;
  // A hold's record does not tell a partial confirmation from a partial return.
  const isSale = state === "sold" || state === "returned";
  const notes = [included && " in a bundle", hold.change && ` added by change ${hold.change}`,
    hold.ships === false && " needs no shipping"].filter(Boolean);
  return [
    el("span", linkTo("item", item), el("span.quiet", notes.join())),
    units && el("span", ...units.flatMap((unit, at) => [at ? ", " : "", verbatim(unit)])),
    holdBadge(hold),
    count(quantity),
    isSale && count(sold),
    isSale && count(shipped),
    !!came_back && count(came_back),
    isSale && count(quantity - sold),
  ];
}

/** @param {Hold} hold */
export function holdCard(hold) {
  const { id, buyer, reference, confirm_reference: payment, release_reason, cart, replaces } = hold;
  const facts = Object.entries({
    placed: clock(hold.placed_at),
    buyer: buyer && linkTo("buyer", buyer),
    order: hold.order && reference && linkTo("order", reference),
    reference: !hold.order && reference && verbatim(reference),
    "confirmed with": payment && payment !== reference && verbatim(payment),
    reason: release_reason && verbatim(release_reason),
    id: linkTo(viewOf(hold), id),
    [`line of the ${hold.whole?.order ? "order" : "cart"}`]:
      cart && linkTo(viewOf(hold.whole), cart),
    replaces: replaces && !hold.predecessor && linkTo(viewOf(hold), replaces),
  }).flatMap(([name, value]) => value ? el("span", el("span.quiet", `${name} `), value) : []);
  const heads = ["Item", "Seats", "State", "#Asked for", "#Sold", "#Shipped", "#Came back",
    hold.order ? "#Returned" : "#Returned or not bought"];
  const number = hold.order && reference ? [verbatim(reference), " · "] : [];
  const waits = hold.short ? [" ", badge("warn", "must wait")] : [];
  const element = el("li.card.hold", el("h3", ...number, holdSentence(hold), ...waits),
    ...predecessorLine(hold),
    ...withItsLines(hold).flatMap(successorLine), ...summaryLines(hold),
    el("p.counts", ...facts), table(heads, partsOf(hold).map(holdCells)));
  element.dataset.key = id;
  return element;
}
