// Switches between the views, and polls while the page is visible.
import { ReadError, credential, read, signIn } from "./api.js";
import { startBuyerView } from "./buyer.js";
import { ClusterView, pollOperations } from "./cluster.js";
import { byId, clock, el, field, show } from "./dom.js";
import { SaleView } from "./sale.js";

const POLL_MS = 1000;
/** A healthy cluster is read at every second poll, and its operations at every fifth. */
const [CLUSTER_EVERY, OPERATIONS_EVERY] = [2, 5];
const VIEWS = ["sale", "cluster", "buyer", "access"];

const clusterView = new ClusterView();
const saleView = new SaleView(() => wake());
/** Ends the pause between two polls. */
let wake = () => {};
/** Set when the node refuses the credentials. Polling then stops. */
let isLockedOut = false;

function showView() {
  const allowed = VIEWS.filter((view) =>
    isLockedOut ? view === "access" : view !== "cluster" || !clusterView.isForbidden);
  const current = allowed.find((view) => location.hash === `#${view}`) ?? allowed[0];
  for (const view of VIEWS) {
    byId(view).hidden = view !== current;
    byId(`to-${view}`).hidden = !allowed.includes(view);
    byId(`to-${view}`).setAttribute("aria-current", view === current ? "page" : "false");
  }
  byId("history").hidden = !clusterView.events.length || !["sale", "cluster"].includes(current);
}

/** @param {ReadError} failure @returns {import("./cluster.js").Verdict} */
function verdictOf({ status, message }) {
  if (status === 401 && !credential("token")) {
    return { tone: "warn", headline: "This cluster needs a token.", detail: "" };
  }
  if (isLockedOut) return { tone: "bad", headline: "Access was refused.", detail: message };
  const hint = status === 0 ? " The other nodes may still be selling." : "";
  return { tone: "bad", headline: "The figures are not live.", detail: message + hint };
}

/** @param {ReadError | undefined} failure */
function showBanner(failure) {
  const verdict = failure ? verdictOf(failure) : clusterView.verdict;
  if (!verdict) return;
  byId("banner").className = `banner ${verdict.tone}`;
  show("verdict", el("b", verdict.headline), ` ${verdict.detail}`);
  document.title = verdict.tone === "good" ? "Holdfast" : `${verdict.headline} · Holdfast`;
  document.body.classList.toggle("stale", Boolean(failure));
  const { node, nodes = [] } = (isLockedOut ? undefined : clusterView.cluster) ?? {};
  show("chips", ...nodes.flatMap(({ id, answers, http_addr }) => {
    const [tone, state] = answers ? ["good", "up"] : ["bad", "down"];
    if (!failure) return el(`li.badge.${tone}`, `Node ${id} ${state}`);
    const link = el("a", `Open node ${id}`);
    link.setAttribute("href", `//${http_addr}/`);
    return id === node ? [] : el("li.badge", link);
  }));
}

/** @param {number} tick */
async function pollOnce(tick) {
  const isDue = tick % CLUSTER_EVERY === 0 || clusterView.verdict?.tone !== "good";
  const [failure] =
    await Promise.all([saleView.poll(clusterView.outages), isDue && clusterView.poll()]);
  isLockedOut = failure?.status === 401 || failure?.status === 403;
  if (!failure) show("updated", `As of ${clock(Date.now())}`);
  showBanner(failure);
  showView();
  if (isLockedOut) byId("token").focus();
  if (!byId("cluster").hidden && tick % OPERATIONS_EVERY === 0) void pollOperations();
}

async function startAccessView() {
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
  /** @type {{tenant?: string} | ReadError} */
  const caller = credential("token") ? await read("v1/self") : {};
  if (caller instanceof ReadError) return;
  const tenant = credential("tenant") || caller.tenant;
  if (tenant || credential("token")) show("to-access", `Tenant ${tenant ?? "default"}`);
}

addEventListener("hashchange", () => {
  showView();
  if (!byId("cluster").hidden) void pollOperations();
});
showView();
startBuyerView();
void startAccessView();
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
