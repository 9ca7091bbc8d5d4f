// One statement: its text, its outcome, and the stages of its plans.
import * as api from "./api.js";
import { fill, h } from "./dom.js";
import { bytes, count, duration, time } from "./format.js";
import { live } from "./live.js";
import { operatorName, stagePicture } from "./stages.js";
import { resourcesCard, taskTable } from "./tasks.js";
import { actionButton, badge, card, empty, facts, failure, progress, table } from "./widgets.js";

export const isActive = ({ state }) => state === "queued" || state === "running";

export const queryLink = (id, text) =>
  h("a", { href: `#/queries/${encodeURIComponent(id)}`, "data-key": `query ${id}` }, text);

export function killButton(id, outcome, view) {
  return actionButton("Kill", `kill ${id}`, outcome, async () => {
    const { killed } = await api.kill(id).finally(view.reload);
    return killed ? `Query ${id} was stopped.` : `Query ${id} had already ended.`;
  });
}

export function queryPage({ path: [id], editor, signal }) {
  const outcome = h("div", {});
  /** The chosen stage of each plan. */
  const chosen = new Map();
  // The last tasks may report after the statement has ended.
  let extraLoads = 2;
  const view = live(
    signal,
    () => api.profile(id),
    render,
    (query) => (isActive(query) || extraLoads-- > 0 ? 1000 : null),
  );

  function render(query) {
    const { plans, tasks = [], cost } = query;
    const summary = facts({
      State: [badge(query.state), isActive(query) && progress(query.progress, "Progress")],
      Time: duration(query.elapsed_ms),
      Queued: duration(query.queued_ms),
      ...(cost && {
        Planning: duration(cost.planning_ms),
        CPU: duration(cost.cpu_ms),
        "Waited for others": duration(cost.waited_ms),
        "Peak memory": bytes(cost.peak_memory_bytes),
        Spilled: bytes(cost.spilled_bytes),
      }),
      Rows: count(query.rows),
      User: query.user,
      Class: query.workload_class ?? "–",
      Scheduler: query.scheduler,
      Client: query.application || query.client || "–",
      Started: time(query.started_ms),
    });
    const edit = h(
      "a",
      { class: "button", href: "#/sql", "data-key": "edit", onclick: () => editor.draft(query.sql) },
      "Open in editor",
    );
    const actions = h("div", { class: "actions" }, isActive(query) && killButton(id, outcome, view), edit);
    return [
      h(
        "section",
        { class: "card", "aria-label": "Summary" },
        h("div", { class: "summary" }, summary, actions),
        h("pre", { class: "sql scroll", tabindex: 0, "data-key": "sql" }, query.sql),
      ),
      query.error_code &&
        failure({
          code: query.error_code,
          message: query.error ?? "The message is hidden, since the statement has a secret.",
        }),
      plans.length === 0 &&
        card("Stages", empty(isActive(query) ? "No plan is running yet." : "This statement ran no plan.")),
      plans.map((plan, index) => planCard(plan, query, index, index === plans.length - 1)),
      resourcesCard(plans, tasks),
    ];
  }

  function planCard({ stages }, { tasks = [], conditions = [] }, index, isLast) {
    const body = h("div", {});
    function choose(number) {
      const busiest = stages.reduce((a, b) => (b.compute_ms > a.compute_ms ? b : a));
      const stage = stages.find((candidate) => candidate.stage === number) ?? busiest;
      const offset = body.firstChild?.scrollLeft ?? 0;
      const picture = stagePicture(stages, stage, `plan ${index}`, (next) =>
        choose(chosen.set(index, next).get(index)),
      );
      const own = (items) => items.filter((item) => item.plan === index && item.stage === stage.stage);
      fill(
        body,
        h("div", { class: "scroll picture" }, picture),
        conditionTable(stage.stage, own(conditions)),
        operators(stage),
        taskTable(stage.stage, own(tasks)),
      );
      body.firstChild.scrollLeft = offset;
    }
    choose(chosen.get(index));
    return card(isLast ? "Stages" : `Stages of subquery ${index + 1}`, body);
  }

  const title = h("h1", {}, h("a", { href: "#/queries" }, "Queries"), " / ", h("span", { class: "mono" }, id));
  return h("div", { class: "page" }, title, outcome, view.element);
}

function conditionTable(stage, conditions) {
  const columns = [
    [`Joins and filters of stage ${stage}`, ({ operator }) => operator],
    ["Condition", ({ text }) => h("span", { class: "source" }, text), "mono"],
  ];
  return conditions.length > 0 && table(columns, conditions);
}

function operators(stage) {
  const name = (operator) => [h("span", { class: "indent" }, "· ".repeat(operator.depth)), operatorName(operator)];
  const columns = [
    [`Operators of stage ${stage.stage}`, name, "mono"],
    ["Rows", (operator) => count(operator.rows), "number"],
    ["Compute time", (operator) => duration(operator.compute_ms), "number"],
  ];
  return table(columns, stage.operators, `No task of stage ${stage.stage} has reported.`);
}
