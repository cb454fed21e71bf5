/** The changes that the dashboard can make to a service. The manager's planner provides the previews. */
import { h } from "preact";
import type { PlanJson } from "../../features/stacks/model/stack-plan.ts";
import type { RolloutOperation } from "../../model/service.ts";
import type { ServiceJson, ServiceSpecJson } from "../../specs/engine-types.ts";
import type { PreparedChange, Proposal } from "./dialog.ts";
import { ApiError, apiRequest, getService } from "./engine.ts";
import { plural } from "./format.ts";
import type { ServiceRow, TaskRow } from "./overview.ts";
import { findNewWarnings, planView } from "./plan-view.ts";

export const dataRollbackNotice = "Data in volumes and databases is not rolled back.";

function requestPlan(service: ServiceJson, spec: unknown, query = ""): Promise<PlanJson> {
  return apiRequest("POST", `/shoal/v1/services/${service.ID}/plan?values=1${query}`, spec);
}

/** The update names the version of `service`, so it fails if the service has changed since. */
async function sendUpdate(service: ServiceJson, spec: unknown, query = "") {
  const path = `/services/${service.ID}/update?version=${service.Version.Index}${query}`;
  const response = await apiRequest<{ Warnings?: string[] | null } | null>("POST", path, spec);
  return response?.Warnings ?? [];
}

async function prepareUpdate(
  service: ServiceJson,
  spec: unknown,
  action: string,
): Promise<PreparedChange> {
  const plan = await requestPlan(service, spec);
  return {
    preview: planView(plan),
    action,
    isDangerous: !plan.Fits,
    run: async () => findNewWarnings(plan, await sendUpdate(service, spec)),
  };
}

function proposeUpdate(
  { id }: ServiceRow,
  title: string,
  action: string,
  changeSpec: (spec: ServiceSpecJson) => ServiceSpecJson,
): Proposal {
  return {
    title,
    async prepare() {
      const service = await getService(id);
      return await prepareUpdate(service, changeSpec(service.Spec), action);
    },
  };
}

export function proposeScale(service: ServiceRow, replicas: number): Proposal {
  const title = `Scale ${service.name} from ${service.replicas} to ${replicas}`;
  return proposeUpdate(service, title, "Scale", (spec) => ({
    ...spec,
    Mode: { Replicated: { Replicas: replicas } },
  }));
}

export function proposeImageUpdate(service: ServiceRow, image: string): Proposal {
  return proposeUpdate(service, `Update ${service.name}`, "Update", (spec) => ({
    ...spec,
    TaskTemplate: {
      ...spec.TaskTemplate,
      ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, Image: image },
    },
  }));
}

export function proposeRestart(service: ServiceRow): Proposal {
  return proposeUpdate(service, `Restart ${service.name}`, "Restart", (spec) => ({
    ...spec,
    TaskTemplate: { ...spec.TaskTemplate, ForceUpdate: (spec.TaskTemplate.ForceUpdate ?? 0) + 1 },
  }));
}

/** Proposes the spec in `text`, which a user has edited starting from `service`. */
export function proposeSpec(service: ServiceJson, text: string): Proposal {
  return {
    title: `Update ${service.Spec.Name}`,
    prepare: async () => await prepareUpdate(service, JSON.parse(text), "Update"),
  };
}

export function proposeRollback({ id, name }: ServiceRow): Proposal {
  return {
    title: `Roll back ${name}`,
    async prepare() {
      const service = await getService(id);
      // An operator may roll back to a spec that the same operator may not submit for a plan.
      const plan = requestPlan(service, service.PreviousSpec, "&rollback=previous");
      const preview = await plan.then(planView, (error) => {
        if (!(error instanceof ApiError && error.status === 403)) throw error;
        return h("p", { class: "warning" }, `No plan is available: ${error.message}`);
      });
      return {
        preview: [preview, h("p", { class: "why" }, dataRollbackNotice)],
        action: "Roll back",
        run: () => sendUpdate(service, service.Spec, "&rollback=previous"),
      };
    },
  };
}

export function proposeRemoval(service: ServiceRow, tasks: readonly TaskRow[]): Proposal {
  return {
    title: `Remove ${service.name}`,
    prepare: async () => ({
      preview: `Stops ${plural(tasks.length, "task")} and deletes the service and its task history. Its volumes remain on their nodes.`,
      action: "Remove",
      isDangerous: true,
      async run() {
        await apiRequest("DELETE", `/services/${service.id}`);
        location.hash = "#/services";
      },
    }),
  };
}

export const rolloutLabels: Readonly<Record<RolloutOperation, string>> = {
  pause: "Pause",
  resume: "Resume",
  promote: "Promote",
  abort: "Abort",
};
const rolloutEffects: Readonly<Record<RolloutOperation, string>> = {
  pause: "No more tasks are replaced until the update is resumed.",
  resume: "The update continues with the tasks that have not been replaced yet.",
  promote: "The canaries' version replaces the remaining tasks.",
  abort: "The canaries are removed, and the service returns to its previous settings.",
};

export function proposeWake({ id, name }: ServiceRow): Proposal {
  return {
    title: `Wake ${name}`,
    prepare: async () => ({
      preview: "One task starts. The service sleeps again after its idle time.",
      action: "Wake",
      async run() {
        await apiRequest("POST", `/shoal/v1/services/${id}/wake`);
      },
    }),
  };
}

export function proposeRolloutOperation(
  service: ServiceRow,
  operation: RolloutOperation,
): Proposal {
  return {
    title: `${rolloutLabels[operation]} the update of ${service.name}`,
    prepare: async () => ({
      preview: rolloutEffects[operation],
      action: rolloutLabels[operation],
      isDangerous: operation === "abort",
      async run() {
        await apiRequest("POST", `/shoal/v1/services/${service.id}/${operation}`);
      },
    }),
  };
}
