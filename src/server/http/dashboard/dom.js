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
 * their place.
 * @param {HTMLElement} parent
 * @param {(Node | string)[]} children
 */
export function fill(parent, children) {
  children.forEach((child, index) => {
    const [old, next] = [parent.childNodes[index], child instanceof Node ? child : new Text(child)];
    if (!old) {
      parent.append(next);
    } else if (old instanceof HTMLElement && next instanceof HTMLElement
        && old.tagName === next.tagName && old.tagName !== "A") {
      old.className = next.className;
      old.style.cssText = next.style.cssText;
      fill(old, [...next.childNodes]);
    } else if (!old.isEqualNode(next)) {
      old.replaceWith(next);
    }
  });
  while (parent.childNodes.length > children.length) parent.lastChild?.remove();
}

/** @param {string} id @param {...(Node | string)} children */
export const show = (id, ...children) => fill(byId(id), children);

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
