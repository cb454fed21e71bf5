/** Previews the steps of a stack deployment, and executes them when the user confirms. */
import { type ComponentChild, h } from "preact";
import {
  type ClusterState,
  type DeployStep,
  getImage,
  planDeploy,
} from "../../deploy/deploy-plan.ts";
import { type DeployClient, Deployment } from "../../deploy/deployment.ts";
import type { ServiceSpecJson } from "../../specs/engine-types.ts";
import type { ParsedStack } from "../stack-plan.ts";
import type { Proposal } from "./dialog.ts";
import { differences, normalizeSpec } from "./differences.ts";
import { ApiError, apiRequest } from "./engine.ts";
import { plural } from "./format.ts";

/** The defaults of `docker stack deploy`. */
const options = { prune: false, resolveImage: "always" } as const;

export async function proposeDeployment(parsed: ParsedStack): Promise<Proposal> {
  const warnings = [...parsed.warnings];
  const client: DeployClient = {
    request: (method, path, { query, body } = {}) =>
      apiRequest(method, `${path}?${new URLSearchParams(query)}`, body),
    getStatus: (error) => (error instanceof ApiError ? error.status : null),
    createError: (message, cause) => new Error(message, { cause }),
    progress: () => {},
    warn: (message) => warnings.push(message),
  };
  const deployment = new Deployment(client, parsed.stack, options);
  const { state } = await deployment.prepare();
  const normalized = { ...parsed.stack, services: parsed.normalizedServices };
  const { steps } = planDeploy(normalized, state, options);
  if (parsed.ignored.length > 0)
    warnings.push(`Ignoring unsupported options: ${parsed.ignored.join(", ")}`);
  return {
    title: `Deploy ${parsed.stack.name}`,
    preview: [
      h(
        "ul",
        { class: "steps" },
        steps.map((step) => h("li", null, describeStep(step, state))),
      ),
      ...warnings.map((warning) => h("p", { class: "why" }, warning)),
    ],
    action: "Deploy",
    run: async () => {
      await deployment.execute(state);
      location.hash = "#/services";
    },
  };
}

function describeStep(step: DeployStep, state: ClusterState): ComponentChild {
  const { name } = step;
  switch (step.kind) {
    case "remove-service":
      return `remove service ${name}`;
    case "create-network":
      return `create network ${name}`;
    case "write-secret-or-config":
      return step.existing === null
        ? `create ${step.file} ${name}`
        : `check ${step.file} ${name}: changed content is rejected unless shoal.renew=auto is set`;
    case "write-service": {
      const { spec, existing } = step;
      if (existing === null) {
        return `create service ${name}: ${describeSize(spec)} of ${getImage(spec).split("@")[0]}`;
      }
      const changes = differences(
        normalizeSpec(existing.Spec),
        normalizeSpec(withNetworkIds(spec, state)),
      );
      if (changes.length === 0) return `service ${name} is unchanged`;
      const items = changes.map(({ path, before, after }) => `${path}: ${before} → ${after}`);
      return [
        `update service ${name}:`,
        h(
          "ul",
          null,
          items.map((item) => h("li", null, item)),
        ),
      ];
    }
  }
}

/** Replaces network names with IDs, because a stored spec refers to its networks by ID. */
function withNetworkIds(spec: ServiceSpecJson, { networks }: ClusterState): ServiceSpecJson {
  const Networks = (spec.TaskTemplate.Networks ?? []).map(({ Target = "", ...attachment }) => ({
    ...attachment,
    Target: networks.get(Target)?.Id ?? Target,
  }));
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, Networks } };
}

function describeSize({ Mode: { Replicated, ReplicatedJob } }: ServiceSpecJson): string {
  if (Replicated !== undefined) return plural(Replicated.Replicas ?? 1, "task");
  if (ReplicatedJob !== undefined) return plural(ReplicatedJob.TotalCompletions ?? 1, "run");
  return "one task on each node";
}
