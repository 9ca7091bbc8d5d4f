// Saves all rows of a query as a file.
import { h } from "./dom.js";

/** The first is the default. Spreadsheets need the byte order mark to read UTF-8. */
const FORMATS = [
  { label: "CSV for spreadsheets", accept: "text/csv; escape_formulas=true", file: "result.csv", prefix: "\ufeff" },
  { label: "CSV, exact text", accept: "text/csv", file: "result.csv" },
  { label: "JSON", accept: "application/json", file: "result.json" },
  { label: "Arrow", accept: "application/vnd.apache.arrow.stream", file: "result.arrows" },
];

/** `onDownload` gets the chosen format. */
export function downloadControls(onDownload) {
  const options = FORMATS.map(({ label }) => h("option", {}, label));
  const choice = h("select", { "aria-label": "Format" }, options);
  const onclick = () => onDownload(FORMATS[choice.selectedIndex]);
  const button = h("button", { type: "button", title: "Runs the query again, for all rows", onclick }, "Download");
  return [choice, button];
}

export function save(parts, { file, prefix = "" }) {
  const href = URL.createObjectURL(new Blob([prefix, ...parts], { type: "application/octet-stream" }));
  h("a", { href, download: file }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
