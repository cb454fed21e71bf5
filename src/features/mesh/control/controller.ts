/** Gives nodes their addresses in the mesh, accepts their keys, and moves the mesh through its phases. */
import { type Controller, noChange } from "../../../manager/common/controller.ts";
import { findCluster } from "../../../manager/common/lookup.ts";
import type { MeshMember, MeshPhase } from "../../../model/mesh.ts";
import type { Node } from "../../../model/node.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup } from "../../../store/types.ts";
import { meshAddress, relaysMax } from "../model/addresses.ts";
import { findProgress } from "./progress.ts";

const nodesPerDecisionMax = 100;

export const meshController: Controller = {
  name: "mesh",
  *keysForChange(change, view) {
    const isNodeOfMesh = change.table === "nodes" && findCluster(view)?.meshPhase != null;
    const isLeftOver = change.table === "nodes" && change.before?.mesh != null;
    if (change.table === "clusters" || isNodeOfMesh || isLeftOver) yield "mesh";
  },
  *keysAtStart() {
    yield "mesh";
  },
  reconcile(_key, view) {
    const cluster = findCluster(view);
    if (cluster === null) return noChange;
    const { phase, next, lagging } = findProgress(view);
    const groups = updateMembers([...view.table("nodes").all()], phase);
    if (groups.length > 0) return { groups, requeueAt: null };
    if (next === phase || lagging.length > 0) return noChange;
    return { groups: [[updateRow("clusters", cluster, { meshPhase: next })]], requeueAt: null };
  },
};

function updateMembers(nodes: readonly Node[], phase: MeshPhase | null): readonly ActionGroup[] {
  const assign = phase === null ? () => null : createAssigner(nodes, phase);
  const groups: ActionGroup[] = [];
  for (const node of nodes) {
    const mesh = assign(node);
    if (!isSameMember(mesh, node.mesh ?? null)) groups.push([updateRow("nodes", node, { mesh })]);
    if (groups.length === nodesPerDecisionMax) break;
  }
  return groups;
}

function createAssigner(
  nodes: readonly Node[],
  phase: MeshPhase,
): (node: Node) => MeshMember | null {
  const members = nodes.flatMap(({ mesh }) => mesh ?? []);
  const addresses = new Set(members.map(({ address }) => address));
  const relays = new Set(members.map(({ relay }) => relay));
  const keys = new Set(members.map(({ key }) => key));
  // A node whose daemon is stopped would lose every peer whose key changes.
  const mayRotate = nodes.every(({ state }) => state === "ready" || state === "down");
  let addressNumber = 0;
  const takeAddress = (): string => {
    while (addresses.has(meshAddress(++addressNumber)));
    return meshAddress(addressNumber);
  };
  const takeRelay = (): number => {
    let relay = 1;
    while (relays.has(relay)) relay++;
    relays.add(relay);
    return relay <= relaysMax ? relay : 0;
  };
  return ({ description, manager, mesh }) => {
    const held = description?.mesh?.keys ?? [];
    const [newest] = held;
    // A key identifies its node to WireGuard, so no node gets that of another.
    const isAccepted =
      newest !== undefined && !keys.has(newest) && (mayRotate || !held.includes(mesh?.key ?? ""));
    const key = isAccepted ? newest : mesh?.key;
    if (key === undefined) return null;
    keys.add(key);
    const relay = manager === null ? 0 : mesh?.relay || takeRelay();
    return { address: mesh?.address ?? takeAddress(), key, relay, phase };
  };
}

function isSameMember(a: MeshMember | null, b: MeshMember | null): boolean {
  return (["address", "key", "relay", "phase"] as const).every((name) => a?.[name] === b?.[name]);
}
