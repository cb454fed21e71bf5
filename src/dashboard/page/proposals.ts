/** The changes that the page can make, each with what it will do. */

import { type ComponentChild, h } from "preact";
import type { ServiceJson, ServiceSpecJson } from "../../specs/engine-types.ts";
import type { Proposal } from "./dialog.ts";
import { differences } from "./differences.ts";
import { ask, getService, type NodeJson, updateService } from "./engine.ts";
import type { NodeRow, Overview, ServiceRow, TaskRow } from "./overview.ts";
import { byServiceText, plural } from "./words.ts";

export function scaled(service: ServiceRow, tasks: readonly TaskRow[], replicas: number): Proposal {
  const now = service.replicas ?? 0;
  const more = replicas - now;
  const preview =
    more === 0
      ? "Nothing changes."
      : more > 0
        ? `${plural(more, "task")} more of ${service.name}: each goes to the node that has fewest of them and room for it.`
        : `${plural(-more, "task")} of ${plural(tasks.length, "task")} stop. Those in the highest slots and on the fullest nodes go first; their open connections may end.`;
  return {
    title: `Scale ${service.name} from ${now} to ${replicas}`,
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

export function changedImage(service: ServiceJson, image: string): Proposal {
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
    preview: updateText(service.Spec, spec),
    action: "Update",
    run: () => updateService(service, spec),
  };
}

export function restarted(service: ServiceJson): Proposal {
  const { TaskTemplate } = service.Spec;
  const spec = {
    ...service.Spec,
    TaskTemplate: { ...TaskTemplate, ForceUpdate: (TaskTemplate.ForceUpdate ?? 0) + 1 },
  };
  return {
    title: `Restart ${service.Spec.Name}`,
    preview: updateText(service.Spec, spec),
    action: "Restart",
    run: () => updateService(service, spec),
  };
}

export function rolledBack(service: ServiceJson): Proposal {
  return {
    title: `Roll ${service.Spec.Name} back`,
    preview: updateText(service.Spec, service.PreviousSpec),
    action: "Roll back",
    run: async () => {
      await ask(
        "POST",
        `/services/${service.ID}/update?version=${service.Version.Index}&rollback=previous`,
        service.Spec,
      );
    },
  };
}

export function removed(service: ServiceRow, tasks: readonly TaskRow[]): Proposal {
  return {
    title: `Remove ${service.name}`,
    preview: `${plural(tasks.length, "task")} stop, and the service with its history is gone. Its volumes stay on their nodes.`,
    action: "Remove",
    isDangerous: true,
    run: async () => {
      await ask("DELETE", `/services/${service.id}`);
      location.hash = "#/services";
    },
  };
}

export function availabilityOf(
  node: NodeRow,
  availability: string,
  tasks: readonly TaskRow[],
  overview: Overview,
): Proposal {
  const global = tasks.filter(({ serviceId }) => overview.services[serviceId]?.replicas === null);
  const moving = tasks.filter((task) => !global.includes(task));
  const texts: Readonly<Record<string, string>> = {
    drain: `${plural(tasks.length, "task")} stop here${tasks.length === 0 ? "." : `: ${byServiceText(overview.services, tasks)}. ${plural(moving.length, "task")} start on other nodes that have room; those of global services do not.`}`,
    pause: "Tasks that are here go on, and no new ones come.",
    active: "New tasks may come here. Those that run elsewhere stay where they are.",
  };
  return {
    title: `Set ${node.name} to ${availability}`,
    preview: texts[availability] ?? "",
    action: availability === "drain" ? "Drain" : "Change",
    isDangerous: availability === "drain",
    run: async () => {
      const current = await ask<NodeJson>("GET", `/nodes/${node.id}`);
      const spec = { ...current.Spec, Availability: availability };
      await ask("POST", `/nodes/${node.id}/update?version=${current.Version.Index}`, spec);
    },
  };
}

/** The differences of the new spec, and how the tasks get there. */
function updateText(before: ServiceSpecJson, after: unknown): ComponentChild {
  const found = differences(before, after);
  const update = (before["UpdateConfig"] ?? {}) as {
    Parallelism?: number;
    Order?: string;
    FailureAction?: string;
  };
  const {
    Parallelism: atOnce = 1,
    Order: order = "stop-first",
    FailureAction: action = "pause",
  } = update;
  return [
    h(
      "dl",
      { class: "differences" },
      found.map(({ path, before: old, after: now }) => [
        h("dt", null, path.replace(/^TaskTemplate\.(ContainerSpec\.)?/, "")),
        h("dd", null, [h("del", null, old), " ", h("ins", null, now)]),
      ]),
    ),
    h(
      "p",
      null,
      found.some(({ path }) => path.startsWith("TaskTemplate"))
        ? `Its tasks are replaced ${atOnce === 0 ? "all at once" : `${atOnce} at a time`}, ${order === "start-first" ? "each new one starting before the old one stops" : "each old one stopping before the new one starts"}. If new tasks fail, the update does this: ${action}.`
        : "Its tasks stay.",
    ),
  ];
}
