/** Serves the state of the mesh from the store, and the paths from the nodes' sessions. */

import type { MeshBackend } from "../../../backend/mesh.ts";
import { getFromLeader } from "../../../daemon/common/leader-request.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { lookUp, requireCluster } from "../../../manager/common/lookup.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import type { MeshPath, MeshReport } from "../../../wire/mesh.ts";
import { describeMesh, nameOf } from "../control/progress.ts";
import { MeshSessions } from "../control/sessions.ts";
import {
  listedPathsMax,
  type NodePathsJson,
  type PathJson,
  pathsApiPath,
} from "../model/status.ts";

type Swarm = Pick<SwarmNode, "manager" | "identity" | "state">;

export function createMeshBackend(swarm: Swarm, readView: () => Promise<View>): MeshBackend {
  return {
    status: async () => describeMesh(await readView()),
    async paths(references) {
      const view = await readView();
      if (requireCluster(view).meshPhase == null) {
        throw failure(
          "failed-precondition",
          say`listing paths: the mesh is off; switch it on with ${command("swarm update", null, { flags: ["--mesh", "on"] })}`,
        );
      }
      const all = [...view.table("nodes").all()];
      const named = references.map((reference) => lookUp(view, "nodes", reference));
      const nodes = named.length === 0 ? all : [...new Set(named)];
      if (nodes.length * all.length > listedPathsMax) {
        const nodesMax = Math.floor(listedPathsMax / all.length);
        throw failure("invalid", `listing paths: there are too many; name up to ${nodesMax} nodes`);
      }
      return await queryPaths(swarm, nodes, all);
    },
  };
}

/** The question travels in the sessions, so a node answers even if the mesh does not reach it. */
export async function queryPaths(
  swarm: Swarm,
  nodes: readonly Node[],
  all: readonly Node[],
): Promise<readonly NodePathsJson[]> {
  const dispatcher = swarm.manager().dispatcher();
  if (dispatcher === null) {
    const query = new URLSearchParams(nodes.map(({ id }) => ["node", id]));
    const paths = await getFromLeader<NodePathsJson[]>(swarm, `${pathsApiPath}?${query}`);
    if (paths !== null) return paths;
    throw failure("unavailable", "listing paths: the leader has changed; try again");
  }
  const names: Names = {
    nodes: new Map(all.map((node) => [node.id, nameOf(node)])),
    relays: new Map(all.map((node) => [node.mesh?.relay, nameOf(node)])),
  };
  return await Promise.all(
    nodes.map(async (node) =>
      describeNode(node, await dispatcher.getPart(MeshSessions).query(node.id), names),
    ),
  );
}

interface Names {
  readonly nodes: ReadonlyMap<string, string>;
  readonly relays: ReadonlyMap<number | undefined, string>;
}

function describeNode(node: Node, report: MeshReport | null, names: Names): NodePathsJson {
  const silence = node.state === "ready" ? "it did not answer" : `it is ${node.state}`;
  const error = report === null ? silence : report.problem;
  const implementation = report?.isKernel === true ? "kernel" : "wireguard-go";
  return {
    NodeID: node.id,
    Hostname: nameOf(node),
    Address: node.mesh?.address ?? "",
    Implementation: report?.isKernel == null ? "" : implementation,
    ...(error != null && { Error: error }),
    Paths: error == null ? (report?.paths ?? []).map((path) => describePath(path, names)) : [],
  };
}

function describePath(path: MeshPath, names: Names): PathJson {
  const { nodeId, relay, roundTripMs } = path;
  const type = relay === 0 ? "direct" : "relayed";
  return {
    NodeID: nodeId,
    Hostname: names.nodes.get(nodeId) ?? nodeId,
    Type: relay === null ? "none" : type,
    Via: (relay ? names.relays.get(relay) : path.endpoint) ?? "",
    RoundTripMs: roundTripMs === null ? null : Math.round(roundTripMs * 100) / 100,
    MTU: path.mtu,
    SentBytes: path.sentBytes,
  };
}
