// Datasets: where each comes from, how fresh it is, and a refresh on request.
import * as api from "./api.js";
import { fill, h } from "./dom.js";
import { duration, time } from "./format.js";
import { live } from "./live.js";
import { actionButton, badge, card, notice, page, table } from "./widgets.js";

export function datasetsPage({ user, signal }) {
  const outcome = h("div", {});
  const isAdmin = user.role === "admin";
  // The API also lists the tables that have no source.
  const view = live(signal, async () => (await api.datasets()).filter((dataset) => dataset.from), render);

  function render(datasets) {
    const name = (dataset) => [
      h("strong", {}, dataset.name),
      h("small", { class: "source mono" }, dataset.from),
      dataset.error_message && h("small", { class: "explanation" }, dataset.error_message),
    ];
    const columns = [
      ["Status", (dataset) => badge(dataset.refreshing ? "refreshing" : dataset.status)],
      ["Dataset", name],
      [
        "Mode",
        (dataset) => (dataset.acceleration_enabled === false ? "reads the source" : (dataset.refresh_mode ?? "–")),
      ],
      ["Lag", (dataset) => duration(dataset.lag_ms), "number"],
      ["Last refresh", (dataset) => time(dataset.last_refresh), "time"],
      ["Next refresh", (dataset) => time(dataset.next_refresh), "time"],
      ...(isAdmin ? [["Action", refreshButton, "action"]] : []),
    ];
    return card(
      "Freshness",
      table(
        columns,
        datasets,
        isAdmin ? "No datasets yet. Declare one with “ancho apply”." : "There are no datasets that you can see.",
      ),
    );
  }

  function refreshButton({ name, acceleration_enabled, refresh_mode }) {
    if (acceleration_enabled === false || refresh_mode === "disabled") return null;
    return actionButton("Refresh now", `refresh ${name}`, outcome, async () => {
      fill(outcome, notice(`Refreshing ${name}…`));
      await api.refresh(name).finally(view.reload);
      return `Dataset ${name} was refreshed.`;
    });
  }

  const subtitle = `Tables that are kept up to date from a source.${isAdmin ? "" : " Only admins can refresh them."}`;
  return page("Datasets", subtitle, outcome, view.element);
}
