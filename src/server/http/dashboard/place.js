// The reader's place, which Back and a reload keep. The address has what a colleague should see
// too, and the entry of the browser's history has the rest.

/**
 * @typedef {Record<string, string | undefined>} ViewOptions The part of an address after `?`.
 * @typedef {{y: number, key?: string, top?: number}} ScrollPlace The first visible card has `key`.
 * @typedef {{scroll?: ScrollPlace, seat?: string, movementCursors?: string[]}} KeptState
 */

/** The place is kept once scrolling rests this long. Browsers limit the changes of the history. */
const SCROLL_REST_MS = 150;

/** @type {ScrollPlace | undefined} The place to return to, until the reader takes over. */
let wantedScroll;

/** Reads an address such as `#item/mug%2Fberlin` or `#sale/low?low=10`. */
export function wantedView() {
  const [path, query] = location.hash.slice(1).split("?");
  const [view, ...rest] = path.split("/");
  /** @type {ViewOptions} */
  const options = Object.fromEntries(new URLSearchParams(query));
  try {
    return { view, subject: decodeURIComponent(rest.join("/")), options };
  } catch {
    return { view, subject: rest.join("/"), options }; // Typed by hand, with a bare %.
  }
}

/** Changes the address without opening a view or adding a step to Back. @param {string} hash */
export const replaceAddress = (hash) => history.replaceState(history.state, "", hash);

/** @returns {KeptState} */
export const keptState = () => history.state ?? {};

/** @param {KeptState} changes */
export const keepState = (changes) => history.replaceState({ ...keptState(), ...changes }, "");

/** Returns to the place at which the reader left the view that has just opened. */
export function restoreScroll() {
  wantedScroll = keptState().scroll;
  scrollToWanted();
}

/** The browser cannot restore the place itself, because a view's content arrives later. */
export function trackScroll() {
  history.scrollRestoration = "manual";
  new ResizeObserver(scrollToWanted).observe(document.body);
  for (const type of ["wheel", "pointerdown", "keydown", "click"]) {
    addEventListener(type, () => (wantedScroll = undefined), { capture: true, passive: true });
  }
  addEventListener("click", keepScroll);
  let timer = 0;
  addEventListener("scroll", () => {
    clearTimeout(timer);
    timer = setTimeout(keepScroll, SCROLL_REST_MS);
  });
}

function visibleCards() {
  const cards = document.querySelectorAll("section:not([hidden]) [data-key]");
  return [.../** @type {NodeListOf<HTMLElement>} */ (cards)];
}

function keepScroll() {
  if (wantedScroll) return;
  const card = visibleCards().find((one) => one.getBoundingClientRect().bottom > 0);
  const place = { y: scrollY, key: card?.dataset.key, top: card?.getBoundingClientRect().top };
  keepState({ scroll: scrollY > 0 ? place : undefined });
}

/** Prefers the card to the distance, because the cards above it may have changed. */
function scrollToWanted() {
  if (!wantedScroll) return;
  const { y, key, top = 0 } = wantedScroll;
  const card = visibleCards().find((one) => one.dataset.key === key);
  if (card) scrollBy(0, card.getBoundingClientRect().top - top);
  else scrollTo(0, y);
}
