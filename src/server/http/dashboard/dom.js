// Builds elements and formats values. Strings only ever become text nodes.

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} id */
export const field = (id) => /** @type {HTMLInputElement} */ (byId(id));

/**
 * @param {string} selector A tag with optional classes, as in "li.card.bad".
 * @param {...(Node | string)} children
 */
export function el(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  element.className = classes.join(" ");
  element.append(...children);
  return element;
}

/**
 * Sets an element's children. Keeps unchanged nodes, so that selections and screen readers keep
 * their place. An element with a `data-key` never turns into one with another key.
 * @param {HTMLElement} parent
 * @param {(Node | string)[]} children
 */
export function fill(parent, children) {
  const keys = new Set(children.map(keyOf));
  for (const old of [...parent.childNodes]) {
    if (keyOf(old) && !keys.has(keyOf(old))) old.remove();
  }
  children.forEach((child, index) => {
    const [old, next] = [parent.childNodes[index], child instanceof Node ? child : new Text(child)];
    if (!old) {
      parent.append(next);
    } else if (keyOf(old) !== keyOf(next)) {
      old.before(next);
    } else if (old instanceof HTMLElement && next instanceof HTMLElement
        && old.tagName === next.tagName) {
      for (const name of new Set([...old.getAttributeNames(), ...next.getAttributeNames()])) {
        const value = next.getAttribute(name);
        if (value === old.getAttribute(name)) continue;
        // The content security policy refuses a style that is set as an attribute.
        if (name === "style") old.style.cssText = next.style.cssText;
        else if (value === null) old.removeAttribute(name);
        else old.setAttribute(name, value);
      }
      fill(old, [...next.childNodes]);
    } else if (!old.isEqualNode(next)) {
      old.replaceWith(next);
    }
  });
  while (parent.childNodes.length > children.length) parent.lastChild?.remove();
}

/** @param {Node | string} node */
const keyOf = (node) => node instanceof HTMLElement ? node.dataset.key : undefined;

/** @param {string} id @param {...(Node | string)} children */
export const show = (id, ...children) => fill(byId(id), children);

/** Isolates a user's text, which may run from right to left. @param {string} text */
export const verbatim = (text) => el("bdi", text);

/**
 * @param {string} view @param {string} subject
 * @param {Record<string, string>} options Empty values are left out.
 */
export function address(view, subject, options = {}) {
  const query = new URLSearchParams(Object.entries(options).filter(([, value]) => value));
  return `#${view}/${encodeURIComponent(subject)}${query.size ? `?${query}` : ""}`;
}

/**
 * Links to a view of this page.
 * @param {string} view @param {string} subject @param {Node | string} label
 * @param {Record<string, string>} [options]
 */
export function linkTo(view, subject, label = verbatim(subject), options) {
  const link = el("a", label);
  link.setAttribute("href", address(view, subject, options));
  return link;
}

/** @param {"good" | "warn" | "bad" | "plain"} tone @param {string} text */
export const badge = (tone, text) => el(`span.badge.${tone}`, text);

/** @typedef {Node | string | false | undefined} Cell */

/** Lists names with their values, except those without one. @param {[string, Cell][]} pairs */
export const factList = (pairs) => el("dl.facts", ...pairs.flatMap(([name, value]) =>
  value ? el("div", el("dt", verbatim(name)), el("dd", value)) : []));

/** @param {string} term A selector. @param {Node | string} label @param {string} value */
export const tile = (term, label, value) => el("div", el(term, label), el("dd", value));

/**
 * Shows large figures, in a size at which the longest one fits its line.
 * @param {string} id @param {...HTMLElement} tiles
 */
export function showTiles(id, ...tiles) {
  const lengths = tiles.map((element) => element.lastChild?.textContent?.length ?? 0);
  byId(id).style.setProperty("--letters", String(Math.max(1, ...lengths)));
  show(id, ...tiles);
}

/**
 * Builds a table without its empty columns. On a phone, each row becomes a block.
 * @param {string[]} heads A head that begins with # is that of a column of numbers.
 * @param {Cell[][]} rows
 */
export function table(heads, rows) {
  const columns = heads.map((head, at) => ({ at, kind: head[0] === "#" ? ".number" : "",
    head: head.replace("#", "") })).filter(({ at }) => rows.some((row) => row[at]));
  const body = rows.map((row) => el("tr", ...columns.map(({ at, kind, head }) => {
    const cell = el(`td${kind}`, ...(row[at] ? [row[at]] : []));
    cell.dataset.head = head;
    return cell;
  })));
  const top = el("tr", ...columns.map(({ kind, head }) => el(`th${kind}`, head)));
  return el("table", el("thead", top), el("tbody", ...body));
}

/** @param {number} value */
export const count = (value) => Math.round(value).toLocaleString();

/** @param {number} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/**
 * Lists numbered things, as in "shards 0 and 3".
 * @param {string} noun @param {number[]} ids
 */
export const numbered = (noun, ids) =>
  `${noun}${ids.length === 1 ? "" : "s"} ${new Intl.ListFormat("en").format(ids.map(String))}`;

/**
 * Formats a local time, with its date unless that is today.
 * @param {number | string} time @param {"short" | "medium"} timeStyle
 */
export function clock(time, timeStyle = "medium") {
  const date = new Date(time);
  const isToday = date.toDateString() === new Date().toDateString();
  return date.toLocaleString([], { timeStyle, dateStyle: isToday ? undefined : "medium" });
}

/** Formats a duration in its largest unit that gives at least 2. @param {number} ms */
export function duration(ms) {
  /** @type {[number, string][]} */
  const units = [[86_400_000, "days"], [3_600_000, "h"], [60_000, "min"], [1000, "s"]];
  const [size, unit] = units.find(([size]) => ms >= 2 * size) ?? [1, "ms"];
  return `${count(Math.floor(ms / size))} ${unit}`;
}
