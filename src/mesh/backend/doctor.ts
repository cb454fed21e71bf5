/** Adds the paths of the mesh to the findings of `shoal network doctor`. */
import { splitAddress } from "../../lib/host-port.ts";
import type { Node } from "../../model/node.ts";
import type { Finding } from "../../overlay-net/plan/doctor.ts";
import { meshDevice } from "../model/addresses.ts";
import type { NodePathsJson } from "../model/status.ts";

/**
 * A missing path explains the other failures between two nodes, so it replaces them. `isUsed` is false
 * while the mesh is being prepared, and the other findings are about the network underneath.
 */
export function withMeshFindings(
  findings: readonly Finding[],
  reports: readonly NodePathsJson[],
  nodes: readonly Node[],
  isUsed: boolean,
): readonly Finding[] {
  const ready = new Map(nodes.flatMap((node) => (node.state === "ready" ? [[node.id, node]] : [])));
  const managerPorts = new Set(
    nodes.flatMap(({ manager }) => splitAddress(manager?.address ?? "")?.port ?? []),
  );
  const ports = `UDP ${[...managerPorts].join(" and ")}`;
  const added = reports.flatMap(({ NodeID, Hostname: node, Error: error, Paths }): Finding[] => {
    if (!ready.has(NodeID)) return [];
    if (error !== undefined) {
      const advice = "fix the reported cause; the node retries automatically";
      return [{ node, peer: null, check: "mesh", problem: { what: error, advice } }];
    }
    return Paths.filter((path) => ready.has(path.NodeID)).map(({ Hostname: peer, Type }) => {
      const what = "no path works, neither directly nor through a manager";
      const advice = `open ${ports} on the managers, and let ${node} and ${peer} send UDP to one same manager`;
      return { node, peer, check: "mesh", problem: Type === "none" ? { what, advice } : null };
    });
  });
  if (!isUsed) return [...added, ...findings];
  const failed = added.filter(({ problem }) => problem !== null);
  const failedNodes = new Set(failed.map(({ node }) => node));
  const failedPairs = new Set(failed.map(({ node, peer }) => `${node} ${peer}`));
  const devices = new Map(reports.map((item) => [item.Hostname, meshDevice(item.NodeID)]));
  const others = findings.flatMap((finding): Finding[] => {
    const { node, peer, check, problem } = finding;
    if (check === "node" && failedNodes.has(node)) return [];
    if (peer === null || problem === null) return [finding];
    if (failedPairs.has(`${node} ${peer}`) || failedPairs.has(`${node} null`)) return [];
    const advice =
      check === "mtu"
        ? "run this command again in a minute, when the nodes have measured the path and lowered the MTU"
        : `make the firewall of ${peer} accept packets from the interface ${devices.get(peer)}`;
    return [{ ...finding, problem: { what: problem.what, advice } }];
  });
  return [...added, ...others];
}
