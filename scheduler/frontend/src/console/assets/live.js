// A part of a page that keeps itself up to date.
import { fill, h } from "./dom.js";
import { empty, failure } from "./widgets.js";

const INTERVAL_MS = 5000;
/** Errors that asking again does not cure. */
const FINAL = ["permission_denied", "unauthenticated", "not_found"];

/**
 * Shows `render(await load())` until `signal` aborts, again after `interval(data)` milliseconds (null: only on `reload`).
 * A failed load keeps what was shown, below the error. A hidden tab loads nothing.
 */
export function live(signal, load, render, interval = () => INTERVAL_MS) {
  const problem = h("div", {});
  const content = h("div", {}, empty("Loading…"));
  let timer, shown, latest;

  async function reload() {
    clearTimeout(timer);
    const attempt = (latest = load());
    const { data, error } = await attempt.then(
      (data) => ({ data }),
      (error) => ({ error }),
    );
    if (signal.aborted || attempt !== latest) return;
    fill(problem, error && failure(error));
    if (error) {
      if (shown === undefined || FINAL.includes(error.code)) show(undefined, null);
      if (!FINAL.includes(error.code)) later(INTERVAL_MS);
      return;
    }
    const text = JSON.stringify(data);
    if (text !== shown) show(text, render(data));
    later(interval(data));
  }

  function show(text, children) {
    const offsets = Array.from(content.querySelectorAll(".scroll"), (box) => [box.scrollLeft, box.scrollTop]);
    fill(content, children);
    content.querySelectorAll(".scroll").forEach((box, index) => box.scrollTo(...(offsets[index] ?? [0, 0])));
    shown = text;
  }

  function later(delay) {
    if (delay === null || signal.aborted) return;
    timer = setTimeout(() => (document.hidden || hasSelection() ? later(500) : reload()), delay);
  }

  const hasSelection = () => !getSelection().isCollapsed && content.contains(getSelection().anchorNode);

  signal.addEventListener("abort", () => clearTimeout(timer));
  reload();
  return { element: h("div", {}, problem, content), reload };
}
