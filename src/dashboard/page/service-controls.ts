/** The forms and buttons that change a service or control its update. */
import { type ComponentChild, h } from "preact";
import { listPageActions } from "./advice-parts.ts";
import { taskPhase } from "./format.ts";
import { hasRole } from "./identity.ts";
import type { ServicePageProps } from "./service-page.ts";
import {
  proposeImageUpdate,
  proposeRemoval,
  proposeRestart,
  proposeRollback,
  proposeRolloutOperation,
  proposeScale,
  proposeWake,
  rolloutLabels,
} from "./service-proposals.ts";

export function serviceControls({
  service,
  tasks,
  overview,
  propose,
}: ServicePageProps): ComponentChild {
  const { replicas, scaleRange, image, canRollBack } = service;
  const isDeployer = hasRole("deployer");
  return h("div", { class: "controls" }, [
    scaleRange !== undefined &&
      h("span", null, `Scales automatically from ${scaleRange[0]} to ${scaleRange[1]} tasks`),
    service.mode === "replicated" &&
      scaleRange === undefined &&
      inlineForm(
        "Tasks",
        { name: "replicas", type: "number", min: 0, defaultValue: String(replicas) },
        "Scale",
        (value) => propose(proposeScale(service, Number(value))),
      ),
    isDeployer &&
      inlineForm("Image", { name: "image", defaultValue: image }, "Update", (value) =>
        propose(proposeImageUpdate(service, value)),
      ),
    overview.health[service.id]?.state === "sleeping" &&
      h("button", { onClick: () => propose(proposeWake(service)) }, "Wake"),
    h("button", { onClick: () => propose(proposeRestart(service)) }, "Restart"),
    h(
      "button",
      {
        disabled: !canRollBack,
        title: canRollBack ? undefined : "This service has no previous version.",
        onClick: () => propose(proposeRollback(service)),
      },
      "Roll back",
    ),
    isDeployer &&
      h(
        "button",
        { class: "bad", onClick: () => propose(proposeRemoval(service, tasks)) },
        "Remove",
      ),
  ]);
}

/** Renders a form with one required field, which is reset when its default value changes. */
function inlineForm(
  label: string,
  input: { name: string; defaultValue: string; type?: "number"; min?: number },
  action: string,
  onSubmit: (value: string) => void,
): ComponentChild {
  const submit = (event: Event) => {
    event.preventDefault();
    onSubmit(String(new FormData(event.currentTarget as HTMLFormElement).get(input.name)));
  };
  return h("form", { key: `${input.name} ${input.defaultValue}`, onSubmit: submit }, [
    h("label", null, [label, h("input", { ...input, required: true } as never)]),
    h("button", null, action),
  ]);
}

/** Renders the progress of an unfinished update, with the operations that it currently accepts. */
export function rolloutControls({
  service,
  tasks,
  overview,
  propose,
}: ServicePageProps): ComponentChild {
  const { rolloutOperations, specVersion } = service;
  if (rolloutOperations.length === 0) return null;
  const active = tasks.filter((task) => taskPhase(task) !== "stopping");
  const updated = active.filter((task) => task.specVersion === specVersion).length;
  // The verdict above already has buttons for the operations that it advises.
  const health = overview.health[service.id];
  const advised: readonly string[] = health?.advice
    ? listPageActions(health.meaning, service.name)
    : [];
  const operations = rolloutOperations.filter((name) => !advised.includes(name));
  return h("div", { class: "controls rollout" }, [
    h("span", null, `Tasks with the new version: ${updated} of ${active.length}`),
    hasRole("operator") &&
      operations.map((operation) =>
        h(
          "button",
          {
            class: operation === "abort" ? "bad" : "",
            onClick: () => propose(proposeRolloutOperation(service, operation)),
          },
          rolloutLabels[operation],
        ),
      ),
  ]);
}
