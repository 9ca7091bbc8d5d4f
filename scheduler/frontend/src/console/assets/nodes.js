// Schedulers and executors, the partitions that they hold, and moves between them.
import * as api from "./api.js";
import { h } from "./dom.js";
import { address, bytes, count, time } from "./format.js";
import { live } from "./live.js";
import { badge, card, facts, notice, page, progress, searchField, table } from "./widgets.js";

const MAX_PARTITIONS = 500;

const partitions = (
  condition,
) => `SELECT table_name, partition_id, partition_key, owners, state, version, rows, bytes, hindrance
FROM system.partitions ${condition} ORDER BY state = 'served', table_name, partition_id LIMIT ${MAX_PARTITIONS + 1}`;

const shortId = (id) => (id ? h("span", { class: "mono id", title: id }, id.slice(0, 8)) : "–");
const addressOf = (node) => address(node.url);
const byName = (a, b) => (a.name ?? "").localeCompare(b.name ?? "", "en", { numeric: true });
const MEMORY = [
  ["Resident memory", ({ memory }) => bytes(memory?.resident_bytes), "number"],
  ["Memory budget", ({ memory }) => bytes(memory?.budget_bytes), "number"],
];
const freeSpace = ({ disk }) =>
  disk ? [disk.state !== "ok" && badge(disk.state), ` ${bytes(disk.free_bytes)} of ${bytes(disk.total_bytes)}`] : "–";
const sum = (items, field) => items.reduce((total, item) => total + item[field], 0);

export function nodesPage({ signal }) {
  const status = live(signal, api.cluster, renderCluster);
  const filter = searchField("Filter partitions", () => held.reload(), "Table or executor ID");
  const load = () =>
    filter.value
      ? api.records(partitions("WHERE strpos(lower(table_name || ' ' || owners), CAST($1 AS VARCHAR)) > 0"), [
          filter.value.toLowerCase(),
        ])
      : api.records(partitions(""));
  const held = live(signal, load, renderPartitions, () => 15_000);
  return page(
    "Nodes",
    "Schedulers plan queries and keep the catalog. Executors store and scan partitions.",
    status.element,
    card("Partitions", h("div", { class: "controls" }, filter), held.element),
  );
}

const MAX_NAMED = 5;

/** One notice for each reason, with the tables that it applies to. */
function risks(tables) {
  const exposed = tables.filter((entry) => entry.protection?.at_risk);
  return [...new Set(exposed.map((entry) => entry.protection.advice))].map((advice) => {
    const names = exposed.filter((entry) => entry.protection.advice === advice).map((entry) => entry.name);
    const isFew = names.length <= MAX_NAMED;
    const text = `One lost disk would lose rows of ${isFew ? names.join(", ") : `${count(names.length)} tables`}: ${advice}.`;
    const list = h("details", {}, h("summary", {}, "Show the tables"), names.join(", "));
    return notice([text, !isFew && list], "bad");
  });
}

function renderCluster({ schedulers, executors, moves, tables, unserved, problem }) {
  const full = [...schedulers, ...executors].filter((node) => node.disk?.state === "full").map(addressOf);
  const summary = facts({
    Schedulers: `${schedulers.filter((node) => node.reachable).length} of ${schedulers.length} reachable`,
    Executors: `${executors.filter((node) => node.state !== "down").length} of ${executors.length} up`,
    Tables: count(tables.length),
    Partitions: count(sum(tables, "partitions")),
    Rows: count(sum(tables, "rows")),
    Size: bytes(sum(tables, "bytes")),
  });
  return [
    problem && notice(problem, "bad"),
    full.length > 0 && notice(`Nodes that take no new rows because their disk is full: ${full.join(", ")}.`, "bad"),
    unserved.length > 0 &&
      notice(`Partitions that no executor serves: ${count(unserved.length)}. They are listed first below.`, "bad"),
    ...risks(tables),
    h("section", { class: "card", "aria-label": "Summary" }, summary),
    card(
      "Schedulers",
      table(
        [
          ["Role", (node) => badge(node.reachable ? node.role : "unreachable")],
          ["ID", (node) => node.node_id],
          ["Address", addressOf, "mono"],
          ["Term", (node) => count(node.term), "number"],
          ["Applied log index", (node) => count(node.applied_index), "number"],
          ...MEMORY,
          ["Free disk space", freeSpace, "number"],
        ],
        schedulers,
        "No schedulers are known.",
      ),
    ),
    card(
      "Executors",
      table(
        [
          [
            "State",
            (node) => [
              badge(node.state === "up" && node.draining ? "draining" : node.state),
              explanation(node.problem),
            ],
          ],
          ["Executor", (node) => [node.name && h("div", { class: "time" }, node.name), shortId(node.id)]],
          ["Address", addressOf, "mono"],
          ["Version", (node) => node.version],
          ["Streams", (node) => count(node.streams), "number"],
          ["Partitions", (node) => count(node.partitions), "number"],
          ["Stored", (node) => bytes(node.bytes), "number"],
          ...MEMORY,
          ["Free disk space", freeSpace, "number"],
        ],
        [...executors].sort(byName),
        "No executor has joined.",
      ),
    ),
    card(
      "Moves",
      table(
        [
          ["Phase", (move) => badge(move.phase)],
          ["Table", (move) => move.table],
          ["Partition", (move) => move.partition, "number"],
          ["From", (move) => shortId(move.from)],
          ["To", (move) => shortId(move.to)],
          ["Since", (move) => time(move.since_ms), "time"],
          [
            "Copied",
            (move) => [
              `${bytes(move.copied_bytes)} of ${bytes(move.bytes)}`,
              progress(move.copied_bytes / (move.bytes || 1), "Copied"),
            ],
            "number",
          ],
        ],
        moves,
        "No partition is moving.",
      ),
    ),
  ];
}

const explanation = (text) => text && h("small", { class: "explanation" }, text);

function renderPartitions(rows) {
  return [
    table(
      [
        ["State", (row) => [badge(row.state), explanation(row.hindrance)]],
        ["Table", (row) => row.table_name],
        ["Key", (row) => row.partition_key, "mono"],
        ["Executors", (row) => row.owners.split(",").map(shortId)],
        ["ID", (row) => row.partition_id, "number"],
        ["Version", (row) => row.version, "number"],
        ["Rows", (row) => count(row.rows), "number"],
        ["Size", (row) => bytes(row.bytes), "number"],
      ],
      rows.slice(0, MAX_PARTITIONS),
      "No partitions.",
    ),
    rows.length > MAX_PARTITIONS && notice(`These are the first ${MAX_PARTITIONS}. Use the filter for the others.`),
  ];
}
