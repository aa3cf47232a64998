// Switches between the views, and polls while the page is visible.
import { ReadError, credential, read, signIn } from "./api.js";
import { BuyerView } from "./buyer.js";
import { clearCharts, countedOnce, drawCharts, sum } from "./chart.js";
import { ClusterWatch } from "./cluster.js";
import { address, byId, clock, el, field, show } from "./dom.js";
import { listHeld } from "./held.js";
import { ItemView } from "./item.js";
import { MembersView, failureText } from "./members.js";
import { findOrders, findOrdersToShip } from "./order.js";
import { listOrders } from "./order_list.js";
import { PauseButton } from "./pause.js";
import { restoreScroll, trackScroll, wantedView } from "./place.js";
import { SaleView } from "./sale.js";
import { SearchView, typed } from "./search.js";

const POLL_MS = 1000;
/** The cluster view asks every node at every fifth poll. */
const MEMBERS_EVERY = 5;
const VIEWS = ["sale", "item", "orders", "order", "held", "ship", "buyer", "cluster", "access"];
/** The views without a tab, and the view whose tab they share. @type {Record<string, string>} */
const SHARED_TABS = { item: "sale", order: "orders", held: "orders" };
/** The views whose address must name an item. */
const ITEM_VIEWS = ["item", "held"];

/** Ends the pause between two polls. */
let wake = () => {};
const clusterWatch = new ClusterWatch();
const membersView = new MembersView();
const saleView = new SaleView(() => wake());
/** @type {Record<string, SearchView | undefined>} */
const searchViews = {
  // New orders would push the others off the page while somebody reads them.
  orders: new SearchView("orders", listOrders, { standsStill: true }),
  order: new SearchView("order", findOrders),
  held: new SearchView("held", listHeld),
  ship: new SearchView("ship", findOrdersToShip),
  buyer: new BuyerView(),
};
searchViews.orders?.searchOn("by-orders", () => location.hash);
searchViews.order?.searchOn("by-order", () => address("order", typed("number")));
const pauseButton = new PauseButton(() => wake());
/** @type {ItemView | undefined} */
let itemView;
/** The open view, and the filter, item, order, cursor or buyer that its address names. */
let current = { view: "", subject: "" };
/** Whether the charts show the sales of the open view. */
let hasCharts = false;
/** Whether the caller's scopes are known. */
let hasCaller = false;
/** Set when the node refuses the credentials. Polling then stops. */
let isLockedOut = false;

/** @param {boolean} isNewAddress Opens the view even if only its options have changed. */
function showView(isNewAddress) {
  const allowed = VIEWS.filter((view) =>
    isLockedOut ? view === "access" : view !== "cluster" || !clusterWatch.isForbidden);
  const wanted = wantedView();
  const isValid = allowed.includes(wanted.view)
    && (wanted.subject || !ITEM_VIEWS.includes(wanted.view));
  const { view, subject, options } =
    isValid ? wanted : { view: allowed[0], subject: "", options: {} };
  const tab = SHARED_TABS[view] ?? view;
  for (const other of VIEWS) {
    byId(other).hidden = other !== view;
    if (other in SHARED_TABS) continue;
    const isCurrent = other === tab;
    byId(`to-${other}`).hidden = !allowed.includes(other);
    byId(`to-${other}`).setAttribute("aria-current", isCurrent ? "page" : "false");
  }
  byId("by-order").hidden = tab !== "orders";
  byId("history").hidden = !clusterWatch.events.length || !["sale", "cluster"].includes(view);
  if (isNewAddress || view !== current.view || subject !== current.subject) {
    openView(view, subject, options);
  }
}

/**
 * @param {string} view @param {string} subject
 * @param {import("./place.js").ViewOptions} options
 */
function openView(view, subject, options) {
  if (view !== "sale" || current.view !== "sale") {
    hasCharts = false;
    clearCharts();
    show("totals");
    scrollTo(0, 0);
  }
  const isFirst = !current.view;
  searchViews[current.view]?.close();
  current = { view, subject };
  saleView.close();
  itemView?.close();
  itemView = view === "item" ? new ItemView(subject, pauseButton) : undefined;
  byId("item-head").hidden = !itemView;
  byId("figures").hidden = !itemView && view !== "sale";
  if (itemView && !isFirst) byId("item-name").focus();
  if (view === "sale") saleView.open(subject, options);
  if (view === "order") field("number").value = subject;
  searchViews[view]?.open(subject, options);
  if (view === "cluster") void membersView.poll();
  restoreScroll();
  wake();
}

/** @param {ReadError} failure @returns {import("./cluster.js").Verdict} */
function verdictOf(failure) {
  const { status, message } = failure;
  if (status === 401 && !credential("token")) {
    return { tone: "warn", headline: "This cluster needs a token.", detail: "" };
  }
  if (isLockedOut) return { tone: "bad", headline: "Access was refused.", detail: message };
  const isAlone = clusterWatch.cluster?.nodes.length === 1;
  const hint = status === 0 && !isAlone ? " The other nodes may still be selling." : "";
  const headline = "The figures are not live.";
  const detail = failureText(failure, clusterWatch.cluster) + hint;
  return { tone: "bad", interruption: "uncertain", headline, detail };
}

/** @param {ReadError | undefined} failure */
function showBanner(failure) {
  const verdict = failure ? verdictOf(failure) : clusterWatch.verdict;
  if (!verdict) return;
  byId("banner").className = `banner ${verdict.tone}`;
  show("verdict", el("b", verdict.headline), ` ${verdict.detail}`);
  const parts = [verdict.tone !== "good" && verdict.headline, itemView?.item, "Holdfast"];
  document.title = parts.filter(Boolean).join(" · ");
  document.body.classList.toggle("stale", Boolean(failure));
  // The views are drawn at other moments. The style sheet switches them together with the banner.
  document.body.classList.toggle("interrupted", Boolean(verdict.interruption));
  document.body.classList.toggle("all-paused", verdict.interruption === "paused");
  const { node, nodes = [] } = (isLockedOut ? undefined : clusterWatch.cluster) ?? {};
  show("chips", ...nodes.flatMap(({ id, answers, http_addr }) => {
    const [tone, state] = answers ? ["good", "up"] : ["bad", "down"];
    if (!failure && !clusterWatch.failure) return el(`li.badge.${tone}`, `Node ${id} ${state}`);
    const link = el("a", `Open node ${id}`);
    link.setAttribute("href", `//${http_addr}/${location.hash}`);
    return id === node ? [] : el("li.badge", link);
  }));
}

/** Reads the open view's figures. Views without any still notice a node that stops answering. */
async function pollView() {
  if (itemView) return itemView.poll();
  if (current.view === "sale") return saleView.poll();
  searchViews[current.view]?.follow();
  const answer = await read("v1/stock", { limit: "1" });
  return answer instanceof ReadError ? answer : undefined;
}

async function pollCharts() {
  const [opened, item] = [current, itemView];
  if (!item && opened.view !== "sale") return;
  /** @type {import("./chart.js").SalesHistory | ReadError} */
  const sales = await read("v1/sales-history", { item: item?.item ?? "" });
  if (sales instanceof ReadError || opened !== current) return;
  drawCharts(countedOnce(sales), clusterWatch.outages);
  item?.showRate(sum(sales.seconds.slice(-60)));
  hasCharts = true;
}

/** The charts and a healthy cluster are read in turn. @param {number} tick */
async function pollOnce(tick) {
  const isClusterDue = tick % 2 === 0 || clusterWatch.verdict?.tone !== "good";
  const isChartDue = tick % 2 === 1 || !hasCharts;
  const [failure] = await Promise.all([pollView(), isClusterDue && clusterWatch.poll(),
    isChartDue && pollCharts(), hasCaller || pollCaller()]);
  isLockedOut = failure?.status === 401 || failure?.status === 403;
  if (!failure) show("updated", `As of ${clock(Date.now())}`);
  showView(false);
  showBanner(failure);
  if (isLockedOut) byId("token").focus();
  if (current.view !== "cluster") return;
  const silence = failure?.status === 0 ? failure : undefined;
  membersView.show(clusterWatch.cluster, silence ?? clusterWatch.failure);
  if (tick % MEMBERS_EVERY === 0 || membersView.lacksReports) void membersView.poll();
}

/** Reads the caller's tenant and scopes. */
async function pollCaller() {
  /** @type {{tenant: string, scopes: string[]} | ReadError} */
  const caller = await read("v1/self");
  if (caller instanceof ReadError) return;
  hasCaller = true;
  pauseButton.isAllowed = caller.scopes.includes("configure");
  if (credential("tenant") || credential("token")) show("to-access", `Tenant ${caller.tenant}`);
}

function startAccessView() {
  field("tenant").value = credential("tenant");
  byId("sign-out").hidden = !credential("token");
  byId("sign-out").onclick = () => signIn("", "");
  byId("sign-in").onsubmit = (event) => {
    event.preventDefault();
    signIn(field("token").value.trim() || credential("token"), field("tenant").value.trim());
  };
  if (!isSecureContext) {
    field("token").disabled = true;
    show("token-note", "A token would travel in clear text here. Open this page over HTTPS, or "
      + "through a tunnel to localhost.");
  }
}

addEventListener("hashchange", () => showView(true));
trackScroll();
showView(true);
startAccessView();
for (let tick = 0; !isLockedOut; tick += 1) {
  const pause = new Promise((resolve) => {
    wake = () => resolve(undefined);
    setTimeout(wake, POLL_MS);
  });
  if (!document.hidden) {
    // A wall display must outlive a response that it cannot read, such as a proxy's login page.
    await pollOnce(tick).catch((error) => showBanner(new ReadError(500, String(error))));
  }
  await pause;
}
