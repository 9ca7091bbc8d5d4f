// The picture of a plan: a box for each stage, with rows flowing from the scans on the left to the result on the right.
import { svg } from "./dom.js";
import { duration, plural, shorten } from "./format.js";

const [WIDTH, HEIGHT, GAP_X, GAP_Y, PADDING] = [188, 102, 44, 14, 12];
/** A wider picture scrolls instead of shrinking further. */
const MIN_SCALE = 0.75;
const KINDS = [
  [/Join/, "Join"],
  [/Aggregate/, "Aggregate"],
  [/Window/, "Window"],
  [/Sort/, "Sort"],
  [/Union/, "Union"],
  [/Filter/, "Filter"],
];

export const operatorName = ({ name, table }) => (table ? `${name} ${table}` : name);

/** `onChoose` gets the number of the stage that is clicked. `key` tells the pictures of a page apart. */
export function stagePicture(stages, chosen, key, onChoose) {
  const places = layOut(stages);
  const width = Math.max(...[...places.values()].map(({ x }) => x)) + WIDTH + 2;
  const height = Math.max(...[...places.values()].map(({ y }) => y)) + HEIGHT + 2;
  const most = (field) => Math.max(...stages.map((stage) => stage[field] ?? 0)) || 1;
  const edges = stages.flatMap((reader) =>
    stages
      .filter((input) => reader.inputs.includes(input.stage))
      .map((input) => edge(places.get(input.stage), places.get(reader.stage), (input.rows ?? 0) / most("rows"))),
  );
  const boxes = stages.map((stage) => {
    const { x, y } = places.get(stage.stage);
    const onclick = () => onChoose(stage.stage);
    const onkeydown = (event) => {
      if (event.key !== "Enter" && event.key !== " ") return;
      event.preventDefault();
      onclick();
    };
    const button = {
      role: "button",
      tabindex: 0,
      "aria-pressed": String(stage === chosen),
      "data-key": `${key} ${stage.stage}`,
    };
    return svg(
      "g",
      { class: "stage", transform: `translate(${x} ${y})`, ...button, onclick, onkeydown },
      box(stage, stage.compute_ms / most("compute_ms")),
    );
  });
  const picture = svg(
    "svg",
    { viewBox: `0 0 ${width} ${height}`, role: "group", "aria-label": "Stages of the plan" },
    edges,
    boxes,
  );
  Object.assign(picture.style, { maxWidth: `${width}px`, minWidth: `${width * MIN_SCALE}px` });
  return picture;
}

/** The corner of each stage's box. Stages without inputs get a line each, and a reader is centred on its inputs. */
function layOut(stages) {
  const byNumber = new Map(stages.map((stage) => [stage.stage, stage]));
  const cells = new Map();
  let lines = 0;
  function place(number, depth) {
    const cell = { depth };
    cells.set(number, cell);
    const inputs = byNumber
      .get(number)
      .inputs.flatMap((input) => (byNumber.has(input) && !cells.has(input) ? [place(input, depth + 1)] : []));
    cell.line = inputs.length > 0 ? (inputs[0] + inputs.at(-1)) / 2 : lines++;
    return cell.line;
  }
  for (const { stage } of stages) if (!cells.has(stage)) place(stage, 0);
  const deepest = Math.max(...[...cells.values()].map(({ depth }) => depth));
  const corner = ({ depth, line }) => ({ x: 2 + (deepest - depth) * (WIDTH + GAP_X), y: 2 + line * (HEIGHT + GAP_Y) });
  return new Map([...cells].map(([number, cell]) => [number, corner(cell)]));
}

/** Its width grows with the rows that it carries. */
function edge(from, to, share) {
  const [x1, y1, x2, y2] = [from.x + WIDTH, from.y + HEIGHT / 2, to.x, to.y + HEIGHT / 2];
  const middle = (x1 + x2) / 2;
  const d = `M${x1} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`;
  return svg("path", { class: "edge", d, "stroke-width": 1.5 + 8 * Math.sqrt(share) });
}

/** The bar compares its compute time with that of the busiest stage. */
function box(stage, share) {
  const [left, right, inner] = [{ x: PADDING }, { x: WIDTH - PADDING, "text-anchor": "end" }, WIDTH - 2 * PADDING];
  const tables = [...new Set(stage.operators.flatMap((operator) => operator.table ?? []))].join(", ");
  const kinds = stage.operators.flatMap(({ name }) => KINDS.find(([pattern]) => pattern.test(name))?.[1] ?? []);
  const work = [...new Set([...(tables ? ["Scan"] : []), ...kinds.reverse()])].join(" · ") || "Collect";
  const title = stage.stage === 0 ? "Stage 0: result" : `Stage ${stage.stage}`;
  const details = `${duration(stage.compute_ms)} of compute time, ${duration(stage.max_task_compute_ms)} in the slowest task`;
  return [
    svg("title", {}, [title, work, tables, details].filter(Boolean).join("\n")),
    svg("rect", { class: "box", width: WIDTH, height: HEIGHT, rx: 8 }),
    svg("text", { ...left, y: 22, class: "name" }, title),
    svg("text", { ...right, y: 22, class: "faint" }, plural(stage.tasks, "task")),
    svg("text", { ...left, y: 40, class: "faint" }, shorten(work, 26)),
    svg("text", { ...left, y: 57, class: "table" }, shorten(tables, 22)),
    svg("text", { ...left, y: 78 }, stage.rows == null ? "–" : plural(stage.rows, "row")),
    svg("text", { ...right, y: 78 }, duration(stage.compute_ms)),
    svg("rect", { ...left, y: 86, class: "track", width: inner, height: 5, rx: 2.5 }),
    svg("rect", { ...left, y: 86, class: "bar", width: inner * share, height: 5, rx: 2.5 }),
  ];
}
