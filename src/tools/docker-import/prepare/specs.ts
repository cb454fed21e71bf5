/** Completes the specs of a group's services with Shoal's IDs, and rehearses their placement. */
import type { PlacementPreviewJson, ServiceSpecJson } from "../../../specs/engine-types.ts";
import { describeRefusal } from "../deadline.ts";
import type { NodeRecord } from "../journal.ts";
import type { ServicePlan } from "../plan/types.ts";
import { isJob } from "../plan/workloads.ts";
import type { Session } from "../session.ts";
import { findShoalId } from "./objects.ts";

/** Returns the spec that the service has in Shoal after the switch. */
export async function resolveSpec(
  session: Session,
  service: ServicePlan,
  image: string | null,
): Promise<ServiceSpecJson> {
  const spec = structuredClone(service.shoalSpec);
  const { ContainerSpec: container = {}, Placement: placement } = spec.TaskTemplate;
  if (image !== null) container.Image = image;
  for (const secret of container.Secrets ?? []) {
    const object = { kind: "secret", name: secret.SecretName, node: null } as const;
    secret.SecretID = (await findShoalId(session, object)) ?? secret.SecretID;
  }
  for (const config of container.Configs ?? []) {
    const object = { kind: "config", name: config.ConfigName, node: null } as const;
    config.ConfigID = (await findShoalId(session, object)) ?? config.ConfigID;
  }
  const { nodes } = session.journal;
  if (placement?.Constraints) {
    placement.Constraints = placement.Constraints.map((constraint) =>
      constraint.replace(/^(\s*node\.id\s*[=!]=\s*)(\w+)/i, (whole, prefix, id) => {
        const shoalId = nodes.find(({ dockerId }) => dockerId === id.toLowerCase())?.shoalId;
        return shoalId === undefined ? whole : `${prefix}${shoalId}`;
      }),
    );
  }
  const allowed = service.placement.isPermanent ? service.placement.nodes : null;
  return restrictToNodes(spec, allowed, nodes, "shoalId");
}

export function addConstraints(spec: ServiceSpecJson, added: readonly string[]): ServiceSpecJson {
  const { Placement: placement } = spec.TaskTemplate;
  const constraints = [...new Set([...(placement?.Constraints ?? []), ...added])];
  const template = { ...spec.TaskTemplate, Placement: { ...placement, Constraints: constraints } };
  return { ...spec, TaskTemplate: template };
}

/** Constraints cannot express alternatives, so several nodes are selected by excluding the others. */
export function restrictToNodes(
  spec: ServiceSpecJson,
  names: readonly string[] | null,
  nodes: readonly NodeRecord[],
  idField: "dockerId" | "shoalId",
): ServiceSpecJson {
  if (names === null) return spec;
  const isSingle = names.length === 1;
  const constraints = nodes
    .filter(({ name }) => names.includes(name) === isSingle)
    .map((node) => `node.id${isSingle ? "==" : "!="}${node[idField]}`);
  return constraints.length === 0 ? spec : addConstraints(spec, constraints);
}

/** Returns the reason why Shoal would not run as many tasks as Docker does, or null. */
export async function rehearse(
  session: Session,
  service: ServicePlan,
  spec: ServiceSpecJson,
): Promise<string | null> {
  const body = restrictToNodes(spec, service.placement.nodes, session.journal.nodes, "shoalId");
  try {
    const { Nodes: placed, Waiting: waiting } = await session
      .shoal()
      .post<PlacementPreviewJson>("/shoal/v1/placement/trial", body);
    const count = placed.reduce((sum, { Tasks }) => sum + Tasks, 0);
    if (count >= service.tasks.length || isJob(spec)) return null;
    const reason = waiting[0]?.Reason ?? "fewer nodes meet its constraints";
    return `service ${service.name}: Shoal can place ${count} of its ${service.tasks.length} tasks: ${reason}`;
  } catch (error) {
    return `service ${service.name}: ${describeRefusal(error)}`;
  }
}
