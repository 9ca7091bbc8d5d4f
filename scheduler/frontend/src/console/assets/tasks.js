// Where the time, memory and bytes of a statement went, from the tasks of its profile.
import { address, bytes, count, duration } from "./format.js";
import { card, facts, notice, progress, table } from "./widgets.js";

/** A task is skewed with this many times the mean of the others of its stage, unless its amount is small. */
const SKEW = 2;
const SKEWS = [
  { field: "compute_ms", least: 100, what: "the compute time" },
  { field: "read_bytes", least: 1 << 20, what: "the bytes read" },
  { field: "rows", least: 10_000, what: "the rows" },
];

/** Null if no task has measured it. */
function sum(tasks, field) {
  const values = tasks.map((task) => task[field]).filter((value) => value != null);
  return values.length > 0 ? values.reduce((a, b) => a + b) : null;
}

const largest = (tasks, field) => tasks.reduce((a, b) => ((b[field] ?? -1) > (a[field] ?? -1) ? b : a));
const place = (task) => (task.node ? address(task.node) : "the scheduler");

/** Columns for rows that each have some of `all` as their `tasks`. */
function amounts(all) {
  const total = sum(all, "compute_ms") || 1;
  const share = (ms) => [duration(ms), progress(ms / total, "Share of the compute time")];
  const size = (heading, field) => [heading, ({ tasks }) => bytes(sum(tasks, field)), "number"];
  return [
    ["Rows", ({ tasks }) => count(sum(tasks, "rows")), "number"],
    ["Compute time", ({ tasks }) => share(sum(tasks, "compute_ms")), "number"],
    size("Peak memory", "peak_memory_bytes"),
    size("Read", "read_bytes"),
    size("Received", "received_bytes"),
    size("Spilled", "spilled_bytes"),
  ];
}

export function taskTable(stage, tasks) {
  const rows = tasks.map((task) => ({ tasks: [task] }));
  const node = [`Tasks of stage ${stage}`, ({ tasks: [task] }) => place(task), "mono"];
  return tasks.length > 0 && table([node, ...amounts(tasks)], rows);
}

export function resourcesCard(plans, all) {
  if (all.length === 0) return null;
  const stages = plans
    .flatMap((plan, index) =>
      plan.stages.map(({ stage }) => ({
        name: index === plans.length - 1 ? `Stage ${stage}` : `Stage ${stage} of subquery ${index + 1}`,
        tasks: all.filter((task) => task.plan === index && task.stage === stage),
      })),
    )
    .filter(({ tasks }) => tasks.length > 0)
    .sort((a, b) => sum(b.tasks, "compute_ms") - sum(a.tasks, "compute_ms"));
  const spilled = sum(all, "spilled_bytes");
  return card(
    "Resources",
    facts({
      "Compute time": duration(sum(all, "compute_ms")),
      "Most memory of a task": bytes(largest(all, "peak_memory_bytes").peak_memory_bytes),
      "Read from files": bytes(sum(all, "read_bytes")),
      "Sent between nodes": bytes(sum(all, "received_bytes")),
      "Spilled to disk": bytes(spilled),
    }),
    spilled > 0 && notice("Some rows did not fit in memory and went to disk. A larger --memory avoids that.", "warn"),
    stages.map(skew),
    table([["Stage", ({ name }) => name], ...amounts(all)], stages),
  );
}

function skew({ name, tasks }) {
  for (const { field, least, what } of SKEWS) {
    const [task, total] = [largest(tasks, field), sum(tasks, field)];
    if (task[field] < least || task[field] * (tasks.length - 1) <= SKEW * (total - task[field])) continue;
    const share = `${Math.floor((100 * task[field]) / total)}% of ${what}`;
    return notice(`${name} is skewed: one of its ${tasks.length} tasks, on ${place(task)}, has ${share}.`, "warn");
  }
  return null;
}
