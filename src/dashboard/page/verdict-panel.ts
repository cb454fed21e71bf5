/** Renders the verdict on one service, with its cause and the next step. */
import { type ComponentChild, h } from "preact";
import { actionControl, adviceText } from "./advice.ts";
import { listPageActions } from "./advice-parts.ts";
import type { Propose } from "./dialog.ts";
import { listTasks, requireSuccess } from "./engine.ts";
import { formatAge, formatTaskName } from "./format.ts";
import { healthBadge, placementReasons } from "./health.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { LogParser } from "./log-lines.ts";
import type { HealthRow, Overview, ServiceRow } from "./overview.ts";
import { request } from "./session.ts";

const lastLinesMax = 10;
const failureStates: readonly HealthRow["state"][] = [
  "crash-loop",
  "given-up",
  "update-failed",
  "failed",
];

export function verdictPanel(
  service: ServiceRow,
  overview: Overview,
  propose: Propose,
  { showsOutput }: { readonly showsOutput: boolean },
): ComponentChild {
  const health = overview.health[service.id];
  if (health === undefined) return null;
  const { state, severity, summary, error, advice, meaning } = health;
  const hasFailed = failureStates.includes(state);
  const isRollbackAdvised = listPageActions(meaning, service.name).includes("rollback");
  // After a rollback, the previous spec is the one that the service has just left.
  const mayRollBack = hasFailed && state !== "update-failed" && service.isUpdated;
  const rollback = mayRollBack && !isRollbackAdvised && actionControl("rollback", service, propose);
  return h("section", { class: `verdict ${severity}`, "aria-label": "Status" }, [
    h("p", null, [healthBadge(health), " ", summary]),
    error !== null && h("p", null, [h("b", null, "Last error: "), h("code", null, error)]),
    placementReasons(health),
    hasFailed && showsOutput && hasRole("operator") && lastOutput(service, health),
    advice !== null &&
      h("p", null, [
        h("b", null, "Next step: "),
        adviceText({ ...meaning, text: advice }, service, propose),
      ]),
    rollback &&
      h("p", null, [rollback, ` if the update ${formatAge(service.updatedAt)} ago is the cause.`]),
  ]);
}

function lastOutput(service: ServiceRow, health: HealthRow): ComponentChild {
  return loader("output", {
    load: () => readLastOutput(service),
    dependencies: [health.recentFailures, health.error, service.specVersion],
    isExpensive: true,
    render: (output) =>
      output !== null &&
      (output.lines.length === 0
        ? h("p", { class: "why" }, `Task ${output.task} has no log output.`)
        : [
            h("p", null, h("b", null, `Last lines of task ${output.task}:`)),
            h("pre", { class: "output", tabIndex: 0 }, output.lines.join("\n")),
          ]),
  });
}

/** Returns the end of the log of the task that ended last on its own, or null if none has. */
async function readLastOutput({ id, name }: ServiceRow) {
  const [task] = (await listTasks(id))
    .filter(({ Status }) => Status.State === "failed" || Status.State === "complete")
    .sort((a, b) => Date.parse(b.Status.Timestamp) - Date.parse(a.Status.Timestamp));
  if (!task?.Status.ContainerStatus?.ContainerID) return null;
  const query = `stdout=1&stderr=1&timestamps=1&details=1&tail=${lastLinesMax}`;
  const response = await requireSuccess(await request(`/api/tasks/${task.ID}/logs?${query}`));
  const parser = new LogParser();
  const lines = parser.push(new Uint8Array(await response.arrayBuffer()));
  if (parser.errors.length > 0) throw new Error(parser.errors.join("; "));
  return { task: formatTaskName(name, task.Slot), lines: lines.map(({ text }) => text) };
}
