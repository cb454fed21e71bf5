/** Lets an import continue without the nodes that the operator has removed from both swarms. */
import type { NodeJson } from "../../specs/engine-types.ts";
import { findUnreachable } from "./deadline.ts";
import type { GroupPlan } from "./plan/types.ts";
import type { Session } from "./session.ts";

/**
 * Removes the lost nodes from the session's list, and returns a function that recognizes their names.
 * No node counts as lost if one of the swarms cannot be read.
 */
export async function forgetLostNodes(session: Session): Promise<(node: string) => boolean> {
  const { journal } = session;
  if (!session.hasSwarm) return () => false;
  const [inShoal, inDocker] = await Promise.allSettled([
    session.shoal().get<NodeJson[]>("/nodes"),
    // Docker's swarm loses its managers while the nodes leave it.
    journal.stage === "leaving" ? [] : session.docker().get<NodeJson[]>("/nodes"),
  ]);
  if (inShoal.status === "rejected" || inDocker.status === "rejected") return () => false;
  const members = [...inShoal.value, ...inDocker.value];
  journal.nodes = journal.nodes.filter(
    ({ isLocal, dockerId, shoalId }) =>
      isLocal || members.some(({ ID }) => ID === dockerId || ID === shoalId),
  );
  const names = [
    ...journal.nodes.map(({ name }) => name),
    ...members.map(({ Description }) => Description?.Hostname),
  ];
  return (node) => !names.includes(node);
}

/** Names the parts of a group that only the lost nodes have. */
export function listLosses(plan: GroupPlan, isLost: (node: string) => boolean): readonly string[] {
  return [
    ...plan.volumes
      .filter(({ node, directory }) => isLost(node) && directory !== null)
      .map(({ name, node }) => `volume ${name} on ${node}`),
    ...plan.containers
      .filter(({ node }) => isLost(node))
      .map(({ name, node }) => `container ${name} on ${node}`),
    ...plan.services.flatMap(({ name, placement }) =>
      (placement.nodes ?? [])
        .filter(isLost)
        .map((node) => `the data of service ${name} on ${node}`),
    ),
  ];
}

export function withoutLostNodes(plan: GroupPlan, isLost: (node: string) => boolean): GroupPlan {
  const remains = ({ node }: { readonly node: string }) => !isLost(node);
  const services = plan.services.map((service) => {
    const { nodes, slotNodes } = service.placement;
    const remaining = nodes?.filter((node) => !isLost(node)) ?? [];
    const placement = {
      ...service.placement,
      nodes: remaining.length === 0 ? null : remaining,
      slotNodes: slotNodes?.some(isLost) ? null : slotNodes,
    };
    return { ...service, tasks: service.tasks.filter(remains), placement };
  });
  return {
    ...plan,
    services,
    containers: plan.containers.filter(remains),
    volumes: plan.volumes.filter(remains),
  };
}

/** Returns the way out for an error that another node has caused by not responding, or null. */
export function adviseOnLostNode({ journal }: Session, error: unknown): string | null {
  const name = findUnreachable(error)?.node;
  if (!journal.nodes.some((node) => node.name === name && !node.isLocal && node.shoalId))
    return null;
  const programs = journal.stage === "leaving" ? ["shoal"] : ["docker", "shoal"];
  const commands = programs.map((program) => `"${program} node rm --force ${name}"`).join(" and ");
  return `If ${name} is lost for good, turn it off, remove it with ${commands}, and try again.`;
}
