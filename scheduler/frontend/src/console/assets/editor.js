// The SQL page: a script, its progress and its results, beside the tables, the saved queries and the history.
import * as api from "./api.js";
import { fill, h } from "./dom.js";
import { downloadControls, save } from "./download.js";
import { count, duration, oneLine, plural } from "./format.js";
import * as history from "./history.js";
import { sqlInput } from "./input.js";
import { queryLink } from "./query.js";
import { resultView } from "./results.js";
import { savedQueries } from "./saved.js";
import { lineBreaks, spanAt, split } from "./script.js";
import { tableBrowser } from "./tables.js";
import { empty, failure, notice, progress } from "./widgets.js";

const POLL_MS = 500;
/** Of a script, the outcomes of this many last statements are kept. */
const MAX_STEPS = 100;
const CHANGES_TABLES = /\b(create|drop|alter)\b/i;

export function createEditor(user) {
  const tables = tableBrowser({ insert, preview });
  const input = sqlInput({ text: history.draft(), onChange: keepDraft, catalog: tables });
  input.element.addEventListener("keydown", onkeydown);
  const saved = savedQueries(user, { text: input.text, open: draft });
  const unsaved = h("small", { hidden: true }, "Not kept on reload: the text may hold a secret, or is too long.");
  const downloads = h("fieldset", { class: "downloads" });
  const steps = h("section", { class: "steps", "aria-label": "Statements" });
  const runButton = h("button", { type: "button", class: "primary", onclick: run }, "Run");
  const cancelButton = h("button", { type: "button", disabled: true, onclick: cancel }, "Cancel");
  const status = h("div", { class: "status" });
  const output = h(
    "section",
    { class: "output", "aria-label": "Result" },
    empty("Run a statement, or choose a table to preview."),
  );
  const past = h("div", { class: "list" });
  /** The statement in progress. */
  let running = null;

  function onkeydown(event) {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    run();
  }

  function keepDraft() {
    unsaved.hidden = history.keepDraft(input.text());
  }

  /** Runs the statements of the selection, or else of all the text, in turn. An error or a cancel ends that. */
  async function run() {
    const [text, [from, to]] = [input.text(), input.selection()];
    const [before, script] = text.slice(from, to).trim() ? [text.slice(0, from), text.slice(from, to)] : ["", text];
    const requests = split(script, 1 + lineBreaks(before));
    if (running || requests.length === 0) return;
    input.closeSuggestions();
    history.add(script.trim());
    showHistory();
    for (const part of [output, steps, downloads]) fill(part);
    let [last, left] = [null, requests.length];
    for (const request of requests) {
      last = { ...request, ...(await send((id, signal) => api.execute(request.sql, id, signal))) };
      left -= 1;
      if (requests.length > 1) addStep(last);
      if (last.error || last.isCancelled) break;
    }
    show(last);
    if (input.text() === text) markCulprit(text, last);
    if (left > 0) output.append(notice(`The script stopped here, with ${plural(left, "statement")} left.`, "warn"));
    if (CHANGES_TABLES.test(script)) tables.reload();
  }

  function markCulprit(text, { sql, line, error }) {
    const span = error?.position && spanAt(sql, error.position);
    const start = text.indexOf(sql, text.split("\n", line - 1).join("\n").length);
    if (span && start >= 0) input.mark(start + span.from, start + span.to);
    else input.mark(0, 0);
  }

  /** Shows the progress of `request(id, signal)`, and returns its `result` or `error`. */
  async function send(request) {
    const statement = { id: api.newQueryId("console-"), started: performance.now(), connection: new AbortController() };
    setRunning(statement);
    showProgress(statement, null);
    watch(statement);
    const outcome = await request(statement.id, statement.connection.signal).then(
      (result) => ({ result }),
      (error) => ({ error }),
    );
    setRunning(null);
    return { ...statement, ...outcome, time: elapsed(statement) };
  }

  function addStep(step) {
    const notices = step.result?.notices.length ? ` · ${plural(step.result.notices.length, "notice")}` : "";
    step.button = h(
      "button",
      { type: "button", class: "item", onclick: () => running || show(step) },
      h("small", {}, `Line ${step.line}`),
      h("span", { class: "mono" }, oneLine(step.sql)),
      h("small", { class: step.error && "explanation" }, summary(step) + notices),
    );
    steps.append(step.button);
    if (steps.children.length > MAX_STEPS) steps.firstChild.remove();
    steps.scrollTop = steps.scrollHeight;
  }

  async function download(step, format) {
    const { result, error } = await send((id, signal) => api.download(step.sql, format.accept, id, signal));
    show(step);
    if (error) output.prepend(failure(error));
    else save(result, format);
  }

  function setRunning(statement) {
    running = statement;
    if ([runButton, cancelButton].includes(document.activeElement)) input.focus();
    runButton.disabled = downloads.disabled = statement !== null;
    cancelButton.disabled = statement === null;
  }

  /** A kill is repeated, because a statement that is still being planned cannot be found yet. */
  async function watch(statement) {
    for (;;) {
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      if (running !== statement) return;
      const record = await (statement.isCancelled ? api.kill : api.profile)(statement.id).catch(() => null);
      if (running === statement) showProgress(statement, record);
    }
  }

  /** Kills instead of disconnecting: the answer tells whether a write was applied. */
  function cancel() {
    running.isCancelled = true;
    showProgress(running, null);
    api.kill(running.id).catch(() => {});
  }

  function showProgress(statement, record) {
    const state = statement.isCancelled ? "Cancelling" : record?.state === "queued" ? "Queued" : "Running";
    const percent = record?.progress == null ? "" : ` · ${Math.floor(record.progress * 100)}%`;
    fill(status, progress(record?.progress, "Progress"), h("span", {}, `${state} · ${elapsed(statement)}${percent}`));
  }

  function show(step) {
    const { id, line, onlyReads, result, error } = step;
    for (const button of steps.children) button.ariaPressed = String(button === step.button);
    fill(status, h("span", { role: "status" }, summary(step)), result && queryLink(id, "Stages"));
    fill(downloads, onlyReads && result?.rows && downloadControls((format) => download(step, format)));
    if (result) return showResult(result);
    if (error.code === "cancelled") return fill(output, notice(error.message));
    const namesLine = line > 1 && /\bline:? \d/i.test(error.message);
    fill(output, failure(error), namesLine && notice(`Line 1 of this statement is line ${line} of the editor.`));
  }

  function showResult(result) {
    const { rows, truncated, rows_affected, notices } = result;
    const told = notices.map((text) => notice(`Notice: ${text}`));
    if (!rows) return fill(output, notice(`Done. ${plural(rows_affected, "row")} affected.`, "good"), told);
    const hint = `The console shows at most ${count(api.MAX_ROWS)} rows and 16 MiB. For all rows, use Download or COPY … TO.`;
    fill(output, told, truncated && notice(hint), (result.view ??= resultView(result)));
  }

  function showHistory() {
    const entry = (sql) =>
      h("button", { type: "button", class: "item mono", title: sql, onclick: () => draft(sql) }, oneLine(sql));
    fill(past, history.entries().length > 0 ? history.entries().map(entry) : empty("No statements yet."));
  }

  function insert(text) {
    input.insert(text);
    input.focus();
  }

  /** Puts a statement into the editor without running it. Text that was never run goes into the history. */
  function draft(sql) {
    const previous = input.text().trim();
    if (previous && !history.entries().includes(previous)) history.add(previous);
    showHistory();
    input.setText(sql);
    input.focus();
  }

  function preview(name) {
    draft(`SELECT * FROM ${name} LIMIT 100`);
    run();
  }

  const element = h(
    "div",
    { class: "editor" },
    h(
      "div",
      { class: "work" },
      input.element,
      h("div", { class: "toolbar" }, runButton, cancelButton, h("kbd", {}, "Ctrl+Enter"), unsaved, status, downloads),
      steps,
      output,
    ),
    h(
      "aside",
      {},
      tables.element,
      saved.element,
      h("section", { class: "history", "aria-label": "History" }, h("h2", {}, "History"), past),
    ),
  );
  showHistory();

  function open() {
    tables.reload();
    return element;
  }

  function close() {
    running?.connection.abort();
    saved.close();
  }

  return { open, draft, close };
}

const elapsed = (statement) => duration(performance.now() - statement.started);

function summary({ result, error, time }) {
  if (error) return `${error.code === "cancelled" ? "Cancelled" : "Failed"} after ${time}`;
  if (!result.rows) return `Done · ${time}`;
  return `${result.truncated ? "First " : ""}${plural(result.rows.length, "row")} · ${time}`;
}
