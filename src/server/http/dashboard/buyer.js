// The buyer view: finds holds, as their leaders have them, and explains their state.
import { ReadError, read } from "./api.js";
import { address, badge, byId, clock, count, el, field, linkTo, plural } from "./dom.js";
import { show, table, verbatim } from "./dom.js";

/**
 * @typedef {{id: string, item: string, state: string, quantity: number, sold: number,
 *   shipped?: number, units?: string[], buyer?: string, reference?: string, placed_at: string,
 *   confirm_reference?: string, release_reason?: string, expires_at: string, ahead?: number,
 *   wait_ms?: number, offered_at?: string, replaces?: string, cart?: string, line_count?: number,
 *   lines?: Hold[], included?: boolean, gathering?: boolean, returning?: boolean,
 *   came_back?: number, replaced_by?: string, successor?: Hold}} Hold
 * @typedef {{holds: Hold[], remark: string}} Findings
 */

/** A search ends after this many holds, and says so. */
const HOLDS_MAX = 1000;
/** The newest carts whose lines are read at once. The others link to theirs. */
const CARTS_MAX = 25;
/** The same for successors. */
const SUCCESSORS_MAX = 25;
const FORGOTTEN = "Ended holds and old sales are forgotten after their retention.";

/** @type {Record<string, string>} */
const RECEIPTS = {
  "in-flight": "The request with this key is being decided. Search again in a moment.",
  voided: "The shop gave this key up. It made no hold and never will.",
};

/** @type {Record<string, "good" | "warn">} */
const HOLD_TONES = { sold: "good", held: "warn", waiting: "warn" };

/** @param {string} id */
const typed = (id) => field(id).value.trim();

export class BuyerView {
  /** Counts the searches, so that only the last one is shown. */
  #latest = 0;

  constructor() {
    byId("by-buyer").onsubmit = (event) => {
      event.preventDefault();
      const before = location.hash;
      location.hash = address("buyer", typed("who"));
      if (location.hash === before) this.open(typed("who"));
    };
    byId("by-key").onsubmit = (event) => {
      event.preventDefault();
      void this.#search(findByKey);
    };
  }

  /** @param {string} subject A buyer or a hold id. */
  open(subject) {
    if (!subject) return;
    field("who").value = subject;
    void this.#search((isWanted) => findHolds(subject, isWanted));
  }

  /** @param {(isWanted: () => boolean) => Promise<Findings | ReadError>} find */
  async #search(find) {
    const ticket = ++this.#latest;
    const isWanted = () => ticket === this.#latest;
    show("finding", "Searching…");
    show("found");
    const found = await find(isWanted);
    const holds = found instanceof ReadError ? [] : await withLines(found.holds);
    await addSuccessors(holds);
    if (!isWanted()) return;
    if (found instanceof ReadError && found.status !== 404) {
      const failure = "The search failed, so a hold may still exist.";
      return show("finding", el("span.notice.bad", el("b", failure), ` ${found.message}`));
    }
    show("finding", found instanceof ReadError ? found.message : found.remark, " ",
      el("span.quiet", `As of ${clock(Date.now())}`));
    show("found", ...holds.map(holdCard));
  }
}

/**
 * @param {string} subject @param {() => boolean} isWanted
 * @returns {Promise<Findings | ReadError>}
 */
async function findHolds(subject, isWanted) {
  const isId = /^hld_\w+$/.test(subject);
  if (isId) {
    /** @type {Hold | ReadError} */
    const hold = await read(`v1/holds/${subject}`);
    if (!(hold instanceof ReadError)) return { holds: [hold], remark: "One hold has this id." };
    if (hold.status !== 404) return hold;
  }
  /** @type {Hold[]} */
  const holds = [];
  let cursor = "";
  // A page may be empty although more follow.
  do {
    /** @type {{holds: Hold[], next_cursor?: string} | ReadError} */
    const page = await read("v1/holds", { buyer: subject, cursor, limit: "250" });
    if (page instanceof ReadError) return page;
    holds.push(...page.holds);
    cursor = page.next_cursor ?? "";
  } while (cursor && holds.length < HOLDS_MAX && isWanted());
  holds.sort((a, b) => Date.parse(b.placed_at) - Date.parse(a.placed_at));
  const ids = new Set(holds.map(({ id }) => id));
  const whole = holds.filter(({ cart }) => !cart || !ids.has(cart));
  const none = isId ? "No hold has this id." : "No hold of this buyer is known, for any item. "
    + "Upper and lower case differ.";
  const remark = cursor
    ? `This list is incomplete: it ends after ${plural(holds.length, "hold")}, by item name.`
    : `${plural(whole.length, "hold")} over all items, the newest first.`;
  return { holds: whole, remark: holds.length ? remark : `${none} ${FORGOTTEN}` };
}

/** @returns {Promise<Findings | ReadError>} */
async function findByKey() {
  const [item, buyer, key, region] = ["key-item", "key-buyer", "key", "region"].map(typed);
  /** @type {{state: string, hold?: Hold} | ReadError} */
  const receipt = await read(`v1/receipts/${encodeURIComponent(key)}`, { item, buyer, region });
  if (receipt instanceof ReadError) return receipt;
  if (receipt.hold) return { holds: [receipt.hold], remark: "This key made a hold." };
  return { holds: [], remark: RECEIPTS[receipt.state] ?? "No hold is known for this key. A key is "
    + "found only together with the buyer and the region that its request named." };
}

/** Lists and receipts omit a cart's lines. @param {Hold[]} holds */
function withLines(holds) {
  const carts = holds.filter((hold) => hold.line_count && !hold.lines).slice(0, CARTS_MAX);
  return Promise.all(holds.map(async (hold) => {
    /** @type {Hold | ReadError} */
    const whole = carts.includes(hold) ? await read(`v1/holds/${hold.id}`) : hold;
    return whole instanceof ReadError ? hold : whole;
  }));
}

/** A successor may be another buyer's. @param {Hold[]} holds */
function addSuccessors(holds) {
  const replaced = holds.flatMap(withItsLines).filter((hold) => hold.replaced_by);
  return Promise.all(replaced.map(async (hold, at) => {
    /** @type {Hold | ReadError | undefined} */
    const successor = holds.find(({ id }) => id === hold.replaced_by)
      ?? (at < SUCCESSORS_MAX ? await read(`v1/holds/${hold.replaced_by}`) : undefined);
    if (!(successor instanceof ReadError)) hold.successor = successor;
  }));
}

/** @param {Hold} hold */
const withItsLines = (hold) => [hold, ...hold.lines ?? []];

/** Says what has taken the place of a hold's units. @param {Hold} hold */
function successorLine({ item, buyer, state, replaced_by, successor }) {
  if (!replaced_by) return [];
  const verb = state === "sold" || state === "returned" ? "exchanged for" : "replaced by";
  const name = successor ? successor.units?.join(", ") ?? plural(successor.quantity, "unit") : "";
  const link = linkTo("buyer", replaced_by, verbatim(name || replaced_by));
  const owner = successor?.buyer && successor.buyer !== buyer
    ? [", passed on to ", linkTo("buyer", successor.buyer)] : [];
  return el("p", verbatim(item), ` ${verb} `, link, ...owner, " ",
    successor ? holdBadge(successor) : "");
}

/** @param {Hold} hold */
const holdBadge = ({ state, replaced_by }) =>
  badge(HOLD_TONES[state] ?? "plain", state === "returned" && replaced_by ? "exchanged" : state);

/** Says what a hold, with its lines, means for its buyer. @param {Hold} hold */
function holdSentence(hold) {
  const [parts, deadline] = [withItsLines(hold), clock(hold.expires_at)];
  // A bundle stands for its parts.
  const ordered = parts.filter((part) => part === hold || !part.included);
  /** @param {(part: Hold) => number} figure */
  const total = (figure) => ordered.reduce((units, part) => units + figure(part), 0);
  const [quantity, sold] = [total((part) => part.quantity), total((part) => part.sold)];
  const units = plural(quantity, "unit");
  const shipped = total((part) => (part.shipped ?? 0) - (part.came_back ?? 0));
  if (hold.gathering) return "The cart is still gathering its lines. Search again in a moment.";
  if (hold.returning) return "A return is under way and has not reached every line yet.";
  if ((hold.line_count ?? 0) > (hold.lines?.length ?? 0)) {
    return `A cart with ${plural(hold.line_count ?? 0, "further line")}, not all shown here.`;
  }
  if (hold.state === "sold" && parts.some(({ state }) => state === "held")) {
    return "Sold: the confirmation has not reached every line yet.";
  }
  if (sold) {
    const share = sold === quantity ? units : `${count(sold)} of ${units}`;
    const shipping = shipped === sold ? ", all shipped" : `, ${count(shipped)} shipped`;
    return `Sold: the buyer has ${share}${shipped ? shipping : ""}.`;
  }
  if (parts.some((part) => part.sold)) return "Returned, but some parts of a bundle stay sold.";
  if (parts.some((part) => part.replaced_by)) {
    return hold.state === "returned" ? "Exchanged: another hold has taken its place."
      : "Replaced: another hold has taken its place.";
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
  return sentences[hold.state] ?? hold.state;
}

/** @param {Hold} hold */
function holdCells(hold) {
  const { item, included, units, state, quantity, sold, shipped = 0, came_back } = hold;
  // A hold's record does not tell a partial confirmation from a partial return.
  const isSale = state === "sold" || state === "returned";
  return [
    el("span", linkTo("item", item), included ? el("span.quiet", " in a bundle") : ""),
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
function holdCard(hold) {
  const { id, buyer, reference, confirm_reference: payment, release_reason, cart, replaces } = hold;
  const facts = Object.entries({
    placed: clock(hold.placed_at),
    buyer: buyer && linkTo("buyer", buyer),
    reference: reference && verbatim(reference),
    "confirmed with": payment && payment !== reference && verbatim(payment),
    reason: release_reason && verbatim(release_reason),
    id: linkTo("buyer", id),
    "line of the cart": cart && linkTo("buyer", cart),
    replaces: replaces && linkTo("buyer", replaces),
  }).flatMap(([name, value]) => value ? el("span", el("span.quiet", `${name} `), value) : []);
  const heads = ["Item", "Seats", "State", "#Asked for", "#Sold", "#Shipped", "#Came back",
    "#Returned or not bought"];
  const parts = withItsLines(hold);
  return el("li.card.hold", el("h3", holdSentence(hold)), ...parts.flatMap(successorLine),
    el("p.counts", ...facts), table(heads, parts.map(holdCells)));
}
