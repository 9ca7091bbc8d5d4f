// The SQL page: a statement, its progress and its result, beside the tables and the history.
import * as api from "./api.js";
import { fill, h } from "./dom.js";
import { count, duration, oneLine, plural } from "./format.js";
import * as history from "./history.js";
import { queryLink } from "./query.js";
import { resultGrid } from "./results.js";
import { tableBrowser } from "./tables.js";
import { empty, failure, notice, progress } from "./widgets.js";

const POLL_MS = 500;
const CHANGES_TABLES = /\b(create|drop|alter)\b/i;

export function createEditor() {
  const input = h("textarea", {
    "aria-label": "SQL",
    placeholder: "SELECT …",
    spellcheck: "false",
    autocapitalize: "off",
    onkeydown,
  });
  const runButton = h("button", { type: "button", class: "primary", onclick: run }, "Run");
  const cancelButton = h("button", { type: "button", disabled: true, onclick: cancel }, "Cancel");
  const status = h("div", { class: "status" });
  const output = h(
    "section",
    { class: "output", "aria-label": "Result" },
    empty("Run a statement, or choose a table to preview."),
  );
  const past = h("div", { class: "list" });
  const tables = tableBrowser({ insert, preview });
  /** The statement in progress. */
  let running = null;

  function onkeydown(event) {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    run();
  }

  /** Runs the selection, or else all the text. */
  async function run() {
    const sql = (input.value.slice(input.selectionStart, input.selectionEnd).trim() || input.value).trim();
    if (running || !sql) return;
    const statement = { id: api.newQueryId("console-"), started: performance.now(), connection: new AbortController() };
    setRunning(statement);
    history.add(sql);
    showHistory();
    fill(output);
    showProgress(statement, null);
    watch(statement);
    try {
      showResult(statement, await api.execute(sql, statement.id, statement.connection.signal));
      if (CHANGES_TABLES.test(sql)) tables.reload();
    } catch (error) {
      const isCancelled = error.code === "cancelled";
      fill(status, h("span", {}, `${isCancelled ? "Cancelled" : "Failed"} after ${elapsed(statement)}`));
      fill(output, isCancelled ? notice(error.message) : failure(error));
    }
    setRunning(null);
  }

  function setRunning(statement) {
    running = statement;
    if ([runButton, cancelButton].includes(document.activeElement)) input.focus();
    runButton.disabled = statement !== null;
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

  function showResult(statement, { columns, rows, truncated, rows_affected, notices }) {
    const size = !rows ? "Done" : truncated ? `First ${plural(rows.length, "row")}` : plural(rows.length, "row");
    fill(status, h("span", { role: "status" }, `${size} · ${elapsed(statement)}`), queryLink(statement.id, "Stages"));
    const told = notices.map((text) => notice(`Notice: ${text}`));
    if (!rows) return fill(output, notice(`Done. ${plural(rows_affected, "row")} affected.`, "good"), told);
    const hint = `The console shows at most ${count(api.MAX_ROWS)} rows and 16 MiB. For all rows, use the shell or COPY … TO.`;
    fill(output, told, truncated && notice(hint), resultGrid(columns, rows));
  }

  function showHistory() {
    const entry = (sql) =>
      h("button", { type: "button", class: "item mono", title: sql, onclick: () => draft(sql) }, oneLine(sql));
    fill(past, history.entries().length > 0 ? history.entries().map(entry) : empty("No statements yet."));
  }

  function insert(text) {
    input.setRangeText(text, input.selectionStart, input.selectionEnd, "end");
    input.focus();
  }

  /** Puts a statement into the editor without running it. Text that was never run goes into the history. */
  function draft(sql) {
    const previous = input.value.trim();
    if (previous && !history.entries().includes(previous)) history.add(previous);
    showHistory();
    input.value = sql;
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
      input,
      h("div", { class: "toolbar" }, runButton, cancelButton, h("kbd", {}, "Ctrl+Enter"), status),
      output,
    ),
    h(
      "aside",
      {},
      tables.element,
      h("section", { class: "history", "aria-label": "History" }, h("h2", {}, "History"), past),
    ),
  );
  showHistory();

  function open() {
    tables.reload();
    return element;
  }

  return { open, draft, close: () => running?.connection.abort() };
}

const elapsed = (statement) => duration(performance.now() - statement.started);
