/** The changes that the dashboard can make, each with a preview of its effect. */

import { type ComponentChild, h } from "preact";
import type { ServiceJson, ServiceSpecJson } from "../../specs/engine-types.ts";
import type { Proposal } from "./dialog.ts";
import { differences } from "./differences.ts";
import { apiRequest, getService, type NodeJson, updateService } from "./engine.ts";
import { formatCountsByService, plural } from "./format.ts";
import type { NodeRow, Overview, ServiceRow, TaskRow } from "./overview.ts";

export function proposeScale(
  service: ServiceRow,
  tasks: readonly TaskRow[],
  replicas: number,
): Proposal {
  const currentReplicas = service.replicas ?? 0;
  const delta = replicas - currentReplicas;
  const preview =
    delta === 0
      ? "Nothing changes."
      : delta > 0
        ? `Adds ${plural(delta, "task")} to ${service.name}. Each new task is placed on the node that runs the fewest tasks of this service and has enough resources.`
        : `Stops ${plural(-delta, "task")} out of ${plural(tasks.length, "task")}. Tasks in the highest slots and on the fullest nodes are stopped first. Their open connections may be closed.`;
  return {
    title: `Scale ${service.name} from ${currentReplicas} to ${replicas}`,
    preview,
    action: "Scale",
    run: async () => {
      const current = await getService(service.id);
      await updateService(current, {
        ...current.Spec,
        Mode: { Replicated: { Replicas: replicas } },
      });
    },
  };
}

export function proposeImageUpdate(service: ServiceJson, image: string): Proposal {
  const { ContainerSpec } = service.Spec.TaskTemplate;
  const spec: ServiceSpecJson = {
    ...service.Spec,
    TaskTemplate: {
      ...service.Spec.TaskTemplate,
      ContainerSpec: { ...ContainerSpec, Image: image },
    },
  };
  return {
    title: `Update ${service.Spec.Name}`,
    preview: updatePreview(service.Spec, spec),
    action: "Update",
    run: () => updateService(service, spec),
  };
}

export function proposeRestart(service: ServiceJson): Proposal {
  const { TaskTemplate } = service.Spec;
  const spec = {
    ...service.Spec,
    TaskTemplate: { ...TaskTemplate, ForceUpdate: (TaskTemplate.ForceUpdate ?? 0) + 1 },
  };
  return {
    title: `Restart ${service.Spec.Name}`,
    preview: updatePreview(service.Spec, spec),
    action: "Restart",
    run: () => updateService(service, spec),
  };
}

export function proposeRollback(service: ServiceJson): Proposal {
  return {
    title: `Roll back ${service.Spec.Name}`,
    preview: updatePreview(service.Spec, service.PreviousSpec),
    action: "Roll back",
    run: async () => {
      await apiRequest(
        "POST",
        `/services/${service.ID}/update?version=${service.Version.Index}&rollback=previous`,
        service.Spec,
      );
    },
  };
}

export function proposeRemoval(service: ServiceRow, tasks: readonly TaskRow[]): Proposal {
  return {
    title: `Remove ${service.name}`,
    preview: `Stops ${plural(tasks.length, "task")} and deletes the service and its task history. Its volumes remain on their nodes.`,
    action: "Remove",
    isDangerous: true,
    run: async () => {
      await apiRequest("DELETE", `/services/${service.id}`);
      location.hash = "#/services";
    },
  };
}

export function proposeAvailability(
  node: NodeRow,
  availability: string,
  tasks: readonly TaskRow[],
  overview: Overview,
): Proposal {
  const globalTasks = tasks.filter(
    ({ serviceId }) => overview.services[serviceId]?.replicas === null,
  );
  const rescheduledTasks = tasks.filter((task) => !globalTasks.includes(task));
  const previews: Readonly<Record<string, string>> = {
    drain: `Stops ${plural(tasks.length, "task")} on this node${tasks.length === 0 ? "." : `: ${formatCountsByService(overview.services, tasks)}. ${plural(rescheduledTasks.length, "task")} will be rescheduled on other nodes that have enough resources. Tasks of global services are not rescheduled.`}`,
    pause: "Existing tasks keep running, but no new tasks are scheduled on this node.",
    active: "New tasks can be scheduled on this node. Tasks on other nodes are not moved.",
  };
  return {
    title: `Set ${node.name} to ${availability}`,
    preview: previews[availability] ?? "",
    action: availability === "drain" ? "Drain" : "Change",
    isDangerous: availability === "drain",
    run: async () => {
      const current = await apiRequest<NodeJson>("GET", `/nodes/${node.id}`);
      const spec = { ...current.Spec, Availability: availability };
      await apiRequest("POST", `/nodes/${node.id}/update?version=${current.Version.Index}`, spec);
    },
  };
}

/** Renders the differences between two specs and describes how the tasks will be replaced. */
function updatePreview(before: ServiceSpecJson, after: unknown): ComponentChild {
  const changes = differences(before, after);
  const update = (before["UpdateConfig"] ?? {}) as {
    Parallelism?: number;
    Order?: string;
    FailureAction?: string;
  };
  const {
    Parallelism: parallelism = 1,
    Order: order = "stop-first",
    FailureAction: action = "pause",
  } = update;
  return [
    h(
      "dl",
      { class: "differences" },
      changes.map(({ path, before: old, after: updated }) => [
        h("dt", null, path.replace(/^TaskTemplate\.(ContainerSpec\.)?/, "")),
        h("dd", null, [h("del", null, old), " ", h("ins", null, updated)]),
      ]),
    ),
    h(
      "p",
      null,
      changes.some(({ path }) => path.startsWith("TaskTemplate"))
        ? `Tasks are replaced ${parallelism === 0 ? "all at once" : `${parallelism} at a time`}, ${order === "start-first" ? "and each new task starts before the old one stops" : "and each old task stops before the new one starts"}. Action if new tasks fail: ${action}.`
        : "No tasks are replaced.",
    ),
  ];
}
