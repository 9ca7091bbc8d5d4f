// Totals of the statements that differ only in their literals.
import * as api from "./api.js";
import { h } from "./dom.js";
import { bytes, count, duration, oneLine } from "./format.js";
import { live } from "./live.js";
import { card, page, searchField, table } from "./widgets.js";

const MAX_SHAPES = 200;
const ORDERS = {
  "Most time first": "elapsed_ms",
  "Most CPU first": "cpu_ms",
  "Most calls first": "calls",
  "Slowest call first": "max_elapsed_ms",
  "Most memory first": "peak_memory_bytes",
  "Most failures first": "failures",
};

const listing = (order) =>
  `SELECT * FROM system.statement_shapes
WHERE strpos(lower(concat_ws(' ', shape, user_name, workload_class)), CAST($1 AS VARCHAR)) > 0
ORDER BY ${order} DESC LIMIT ${MAX_SHAPES}`;

const COLUMNS = [
  ["Shape", (row) => h("span", { title: row.shape }, oneLine(row.shape)), "statement mono"],
  ["User", (row) => row.user_name],
  ["Class", (row) => row.workload_class ?? "–"],
  ["Calls", (row) => count(row.calls), "number"],
  ["Failures", (row) => count(row.failures), "number"],
  ["Time", (row) => duration(row.elapsed_ms), "number"],
  ["Mean", (row) => duration(row.elapsed_ms / Number(row.calls)), "number"],
  ["Planning", (row) => duration(row.planning_ms), "number"],
  ["CPU", (row) => duration(row.cpu_ms), "number"],
  ["Waited", (row) => duration(row.queued_ms + row.waited_ms), "number"],
  ["Peak memory", (row) => bytes(row.peak_memory_bytes), "number"],
  ["Spilled", (row) => bytes(row.spilled_bytes), "number"],
];

export function shapesPage({ user, signal }) {
  const search = searchField("Search shapes", () => view.reload(), "Text, user or class");
  const choices = Object.keys(ORDERS).map((name) => h("option", {}, name));
  const order = h("select", { "aria-label": "Order", onchange: () => view.reload() }, choices);
  const load = () => api.records(listing(ORDERS[order.value]), [search.value.toLowerCase()]);
  const render = (rows) => card("Totals", table(COLUMNS, rows, "No statements were found."));
  const view = live(signal, load, render, () => 15_000);
  const whose = user.role === "admin" ? "The statements of all users" : "Your statements";
  return page(
    "Shapes",
    `${whose} without their literals, added up since each scheduler started. At most ${MAX_SHAPES} are listed.`,
    h("div", { class: "filters" }, search, order),
    view.element,
  );
}
