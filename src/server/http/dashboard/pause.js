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
  resume: { label: "Resume", done: "Resumed.", effect: "Buyers can place holds again at once." },
};

export class PauseButton {
  /** Whether the caller has the scope `configure`. The node checks it too. */
  isAllowed = false;
  #dialog = /** @type {HTMLDialogElement} */ (byId("question"));
  /** Counts the pages that were opened, so that an answer appears only on its own. */
  #page = 0;

  /** @param {() => void} refresh Polls at once. */
  constructor(refresh) {
    this.refresh = refresh;
    byId("cancel").onclick = () => this.#dialog.close();
  }

  reset() {
    this.#page += 1;
    this.#dialog.close();
    byId("switch").hidden = true;
    show("switched");
  }

  /** @param {import("./facts.js").Definition} definition */
  offer({ item, state, paused_reason }) {
    const verb = state === "open" ? "pause" : paused_reason === "operator" ? "resume" : undefined;
    byId("switch").hidden = !verb || !this.isAllowed;
    if (!verb) return;
    show("switch", `${SWITCHES[verb].label} sale…`);
    byId("switch").onclick = () => this.#ask(item, verb);
  }

  /** @param {string} item @param {"pause" | "resume"} verb */
  #ask(item, verb) {
    const [{ label, effect, done }, page] = [SWITCHES[verb], this.#page];
    show("question-title", `${label} the sale of `, verbatim(item), "?");
    show("effect", effect);
    show("confirm", `${label} sale`);
    byId("confirm").onclick = async () => {
      this.#dialog.close();
      show("switched", "Sending…");
      const answer = await send("POST", itemPath(item, `/${verb}`));
      if (page !== this.#page) return;
      show("switched", answer instanceof ReadError ? failedSwitch(answer) : done);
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
