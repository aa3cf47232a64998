// Pauses and resumes an item, after a confirmation. The page changes nothing else.
import { ReadError, itemPath, send } from "./api.js";
import { byId, el, show, verbatim } from "./dom.js";

const SWITCHES = {
  pause: {
    label: "Pause",
    done: "Paused.",
    effect: "Buyers can place no new holds until you resume it. Existing holds can still be "
      + "confirmed, and they still expire.",
  },
  resume: { label: "Resume", done: "Resumed.", effect: "The pause ends at once." },
};
const STILL_DELAYED = "The bundle’s own pause ends, but it cannot sell until all its parts can.";

export class PauseButton {
  /** @type {boolean | undefined} Whether the caller has the scope `configure`, once known. */
  isAllowed;
  #dialog = /** @type {HTMLDialogElement} */ (byId("question"));
  /** Counts the pages that were opened, so that an answer appears only on its own. */
  #page = 0;
  /** @type {"pause" | "resume" | undefined} */
  #verb;
  /** The item's revision on the page. */
  #revision = 0;
  /**
   * The last answer, and the revision that it is about. A failure has no `verb`.
   * @type {{revision: number, verb?: "pause" | "resume"} | undefined}
   */
  #outcome;

  /** @param {() => void} refresh Polls at once. */
  constructor(refresh) {
    this.refresh = refresh;
    byId("cancel").onclick = () => this.#dialog.close();
  }

  reset() {
    this.#page += 1;
    this.#dialog.close();
    this.#outcome = undefined;
    byId("switch").hidden = byId("no-switch").hidden = true;
    show("switched");
  }

  /**
   * @param {import("./facts.js").Definition} definition
   * @param {boolean} isDelayed Whether a part keeps the item from selling.
   */
  offer({ item, revision, state, paused_reason }, isDelayed) {
    const verb = state === "open" ? "pause" : paused_reason === "operator" ? "resume" : undefined;
    // Somebody else has made the change that the dialog asks about.
    if (verb !== this.#verb) this.#dialog.close();
    this.#verb = verb;
    this.#revision = revision;
    this.#showOutcome(isDelayed || state !== "open");
    byId("switch").hidden = !verb || !this.isAllowed;
    byId("no-switch").hidden = !verb || this.isAllowed !== false;
    if (!verb) return;
    show("no-switch", `To ${verb} the sale, you need a token with the scope `,
      el("code", "configure"), ".");
    show("switch", `${SWITCHES[verb].label} sale…`);
    byId("switch").onclick = () => this.#ask(item, verb, isDelayed);
  }

  /**
   * Reports a change only while the page shows its result, and a failure until the item changes.
   * @param {boolean} isPaused Whether the item is paused for any cause, such as a part.
   */
  #showOutcome(isPaused) {
    if (!this.#outcome || this.#revision < this.#outcome.revision) return;
    const { revision, verb } = this.#outcome;
    if (this.#revision > revision || (verb === "resume" && isPaused)) {
      this.#outcome = undefined;
      show("switched");
    } else if (verb) {
      show("switched", SWITCHES[verb].done);
    }
  }

  /** @param {string} item @param {"pause" | "resume"} verb @param {boolean} isDelayed */
  #ask(item, verb, isDelayed) {
    const [{ label, effect }, page] = [SWITCHES[verb], this.#page];
    show("question-title", `${label} the sale of `, verbatim(item), "?");
    show("effect", verb === "resume" && isDelayed ? STILL_DELAYED : effect);
    show("confirm", `${label} sale`);
    byId("confirm").onclick = async () => {
      const revision = this.#revision;
      this.#dialog.close();
      this.#outcome = undefined;
      show("switched", "Sending…");
      /** @type {import("./facts.js").Definition | ReadError} */
      const answer = await send("POST", itemPath(item, `/${verb}`));
      if (page !== this.#page) return;
      if (answer instanceof ReadError) {
        this.#outcome = { revision };
        show("switched", failedSwitch(answer));
      } else {
        this.#outcome = { revision: answer.revision, verb };
      }
      this.refresh();
    };
    this.#dialog.showModal();
  }
}

/** @param {ReadError} error */
function failedSwitch({ status, message }) {
  const isRefused = status === 503 || (status >= 400 && status < 500);
  const outcome = isRefused ? "Nothing was changed." : "The change may have happened.";
  return el("span.notice.bad", el("b", outcome), ` ${message}`);
}
