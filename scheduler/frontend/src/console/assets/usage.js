// Charts of the last hour, with a line for each node.
import * as api from "./api.js";
import { h } from "./dom.js";
import { address, bytes, duration, time } from "./format.js";
import { live } from "./live.js";
import { card, notice, page } from "./widgets.js";

const INTERVAL_MS = 15_000;
const MINUTE_MS = 60_000;
const MAX_LEGEND_ENTRIES = 12;
/** Readable on light and on dark. */
const COLOURS = ["#4c86c6", "#d9734e", "#4c9f70", "#a577c9", "#c29a2b", "#3fa7b0", "#cf6a98", "#8d8780"];

const number = (value) => value.toLocaleString("en-US", { maximumFractionDigits: 3 });
const CHARTS = [
  { title: "Statements per second", field: "statements_per_second", format: number },
  { title: "Mean time of a statement", field: "mean_statement_ms", format: duration },
  { title: "CPU cores in use", field: "cpu_cores", format: number },
  { title: "Resident memory", field: "resident_bytes", format: bytes, unit: 1 << 20 },
  { title: "Failed statements per second", field: "failures_per_second", format: number },
];

export function usagePage({ signal }) {
  const subtitle = "The last hour, as far as this scheduler has been running.";
  if (!window.Chart) return page("Usage", subtitle, notice("This binary was built without Chart.js."));
  const charts = CHARTS.map((kind) => lineChart(kind, signal));

  function render(usage) {
    if (usage.at_ms.length === 0) return notice("The first values appear 30 seconds after the scheduler's start.");
    for (const chart of charts) chart.show(usage);
    return null;
  }

  const cards = charts.map((chart) => chart.element);
  const view = live(signal, api.usage, render, () => INTERVAL_MS);
  return page("Usage", subtitle, view.element, h("div", { class: "columns" }, cards));
}

function lineChart({ title, field, format, unit = 1 }, signal) {
  const canvas = h("canvas", { role: "img" });
  const element = Object.assign(card(title, h("div", { class: "chart" }, canvas)), { hidden: true });
  /** By node. Chart.js remembers by these objects which lines the user has hidden. */
  const lines = new Map();
  let chart = null;
  signal.addEventListener("abort", () => chart?.destroy());

  function show({ at_ms, nodes }) {
    element.hidden = false;
    chart ??= new window.Chart(canvas, { type: "line", options: options((value) => format(value * unit)) });
    chart.data.datasets = nodes.flatMap((node, index) => {
      if (!node[field]) return [];
      const [label, colour] = [`${node.role} ${address(node.url)}`, COLOURS[index % COLOURS.length]];
      const data = node[field].map((value, at) => ({ x: at_ms[at], y: value === null ? null : value / unit }));
      if (!lines.has(node.id)) lines.set(node.id, {});
      return Object.assign(lines.get(node.id), { label, data, borderColor: colour, backgroundColor: colour });
    });
    const max = at_ms.at(-1);
    Object.assign(chart.options.scales.x, { min: Math.min(at_ms[0], max - 5 * MINUTE_MS), max });
    chart.options.plugins.legend.display = chart.data.datasets.length <= MAX_LEGEND_ENTRIES;
    chart.update();
    const latest = chart.data.datasets.filter(({ data }) => data.at(-1).y !== null);
    canvas.ariaLabel = [title, ...latest.map(({ label, data }) => `${label}: ${format(data.at(-1).y * unit)}`)].join("; ");
  }

  return { element, show };
}

function options(format) {
  const [color, grid] = ["#85807a", { color: "#85807a30" }];
  const clock = { callback: (ms) => time(ms).slice(11, 16), stepSize: MINUTE_MS, includeBounds: false };
  const callbacks = {
    title: ([point]) => time(point?.parsed.x),
    label: ({ dataset, parsed }) => `${dataset.label}: ${format(parsed.y)}`,
  };
  return {
    animation: false,
    maintainAspectRatio: false,
    interaction: { mode: "index", intersect: false },
    elements: { line: { borderWidth: 1.5 }, point: { radius: 1 } },
    scales: {
      x: { type: "linear", grid, ticks: { ...clock, color, maxRotation: 0, autoSkipPadding: 32 } },
      y: { beginAtZero: true, grid, ticks: { callback: format, color, maxTicksLimit: 5 } },
    },
    plugins: { legend: { position: "bottom", labels: { color, boxWidth: 10, boxHeight: 2 } }, tooltip: { callbacks } },
  };
}
