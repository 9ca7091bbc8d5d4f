// Running and recent statements of all schedulers.
import * as api from "./api.js";
import { h } from "./dom.js";
import { bytes, count, duration, oneLine, time } from "./format.js";
import { live } from "./live.js";
import { isActive, killButton, queryLink } from "./query.js";
import { badge, card, page, progress, searchField, table } from "./widgets.js";

const MAX_QUERIES = 500;
// Any client can choose its query IDs, so a statement that takes long is listed whatever its ID.
const NOT_OF_PAGES = `AND (query_id NOT LIKE '${api.PAGE_QUERY_PREFIX}%' OR elapsed_ms > 5000)`;
const ORDERS = {
  "Newest first": "started_at DESC",
  "Oldest first": "started_at",
  "Slowest first": "elapsed_ms DESC",
  "Most CPU first": "cpu_ms DESC NULLS LAST",
  "Most memory first": "peak_memory_bytes DESC NULLS LAST",
  "Most rows first": "rows DESC",
  "By user": "user_name, started_at DESC",
};

const listing = (condition, order) =>
  `SELECT query_id, scheduler, user_name, sql, state, started_at, elapsed_ms, rows, progress,
workload_class, cpu_ms, queued_ms, waited_ms, peak_memory_bytes, spilled_bytes FROM system.queries
WHERE strpos(lower(concat_ws(' ', sql, user_name, state, query_id, application, error, workload_class)), CAST($1 AS VARCHAR)) > 0
${condition} ORDER BY state IN ('queued', 'running') DESC, ${order} LIMIT ${MAX_QUERIES}`;

export function queriesPage({ user, signal }) {
  const outcome = h("div", {});
  const showAll = h("input", { type: "checkbox", onchange: () => view.reload() });
  const search = searchField("Search queries", () => view.reload(), "Text, user, class, state, ID or error");
  const choices = Object.keys(ORDERS).map((name) => h("option", {}, name));
  const order = h("select", { "aria-label": "Order", onchange: () => view.reload() }, choices);
  const load = () =>
    api.records(listing(showAll.checked ? "" : NOT_OF_PAGES, ORDERS[order.value]), [search.value.toLowerCase()]);
  const view = live(signal, load, render, (queries) => (queries.some(isActive) ? 2000 : 5000));

  function render(queries) {
    const shared = [
      ["State", (query) => badge(query.state)],
      ["Statement", (query) => queryLink(query.query_id, oneLine(query.sql)), "statement mono"],
      ["User", (query) => query.user_name],
      ["Class", (query) => query.workload_class ?? "–"],
      ["Scheduler", (query) => query.scheduler, "number"],
      ["Started", (query) => time(query.started_at), "time"],
      ["Time", (query) => duration(query.elapsed_ms), "number"],
      ["CPU", (query) => duration(query.cpu_ms), "number"],
      ["Waited", (query) => duration(Number(query.queued_ms) + (query.waited_ms ?? 0)), "number"],
      ["Memory", (query) => bytes(query.peak_memory_bytes), "number"],
      ["Spilled", (query) => bytes(query.spilled_bytes), "number"],
      ["Rows", (query) => count(query.rows), "number"],
    ];
    const active = [
      ...shared,
      ["Progress", (query) => progress(query.progress, "Progress")],
      ["Action", (query) => killButton(query.query_id, outcome, view), "action"],
    ];
    return [
      card("Running", table(active, queries.filter(isActive), "No statements were found.")),
      card(
        "Recent",
        table(
          shared,
          queries.filter((query) => !isActive(query)),
          "No statements were found.",
        ),
      ),
    ];
  }

  const whose = user.role === "admin" ? "The statements of all users" : "Your statements";
  const option = h("label", { class: "option" }, showAll, "Include the queries that fill the console's pages");
  return page(
    "Queries",
    `${whose}, on all schedulers. At most ${MAX_QUERIES} are listed.`,
    h("div", { class: "filters" }, search, order, option),
    outcome,
    view.element,
  );
}
