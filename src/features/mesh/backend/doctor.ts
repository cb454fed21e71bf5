/** Adds what concerns the mesh to the findings of `shoal network doctor`. */
import { getPort } from "../../../lib/host-port.ts";
import type { Node } from "../../../model/node.ts";
import type { Finding } from "../../../overlay-net/plan/doctor.ts";
import { nameOf } from "../control/progress.ts";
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
  const added = diagnosePaths(reports, nodes);
  if (!isUsed) return [...added, ...findings];
  const failed = added.filter(({ problem }) => problem !== null);
  const failedNodes = new Set(failed.map(({ node }) => node));
  const failedPairs = new Set(failed.map(({ node, peer }) => `${node} ${peer}`));
  const devices = new Map(reports.map((item) => [item.Hostname, meshDevice(item.NodeID)]));
  const others = findings.flatMap((finding): Finding[] => {
    const { node, peer, check, problem } = finding;
    if (check === "node" && failedNodes.has(node)) return [];
    if (peer === null || problem === null) return [finding];
    const causes = [`${node} ${peer}`, `${node} null`, `${peer} null`];
    if (causes.some((cause) => failedPairs.has(cause))) return [];
    const advice =
      check === "mtu"
        ? "run this command again in a minute, when the nodes have measured the path and lowered the MTU"
        : `make the firewall of ${peer} accept packets from the interface ${devices.get(peer)}`;
    return [{ ...finding, problem: { what: problem.what, advice } }];
  });
  return [...added, ...others];
}

/** Without the mesh, a node behind NAT is the likely cause of the failures that involve it. */
export function withNatAdvice(
  findings: readonly Finding[],
  nodes: readonly Node[],
): readonly Finding[] {
  const translated = new Set(
    nodes
      .filter((node) => node.state === "ready" && node.description?.externalDataPath)
      .map(nameOf),
  );
  return findings.map((finding) => {
    const { node, peer, check, problem } = finding;
    const name = [peer ?? node, node].find((item) => translated.has(item));
    if (name === undefined || problem === null || !/^(node|tcp|udp)/.test(check)) return finding;
    const advice = `${name} is behind NAT, so run "shoal swarm update --mesh on"; without the mesh, its router must forward the swarm's ports for the other nodes only`;
    return { ...finding, problem: { what: problem.what, advice } };
  });
}

/** A node that has no path at all gets one finding, instead of two for each other node. */
function diagnosePaths(all: readonly NodePathsJson[], nodes: readonly Node[]): readonly Finding[] {
  const ready = new Set(nodes.flatMap(({ id, state }) => (state === "ready" ? id : [])));
  const reports = all.filter(({ NodeID }) => ready.has(NodeID));
  const ports = new Set(nodes.flatMap(({ manager }) => getPort(manager?.address ?? "") ?? []));
  const udp = `UDP ${[...ports].join(" and ")}`;
  const hasPath = ({ Paths }: NodePathsJson) => Paths.some(({ Type }) => Type !== "none");
  const isMeshWorking = reports.some(hasPath);
  const findProblem = (report: NodePathsJson): Finding["problem"] => {
    if (report.Error !== undefined)
      return {
        what: report.Error,
        advice: "fix the reported cause; the node retries automatically",
      };
    if (!isMeshWorking || hasPath(report)) return null;
    const isManager = nodes.some(({ id, manager }) => id === report.NodeID && manager !== null);
    const advice = isManager
      ? `open ${udp} on ${report.Hostname}`
      : `let ${report.Hostname} send UDP, and open ${udp} on the managers to it`;
    return { what: "it has no path to any node", advice };
  };
  const problems = new Map(reports.map((report) => [report.NodeID, findProblem(report)]));
  return reports.flatMap(({ NodeID, Hostname: node, Paths }): Finding[] => {
    const problem = problems.get(NodeID) ?? null;
    if (problem !== null) return [{ node, peer: null, check: "mesh", problem }];
    return Paths.filter((path) => problems.get(path.NodeID) === null).map((path) => {
      const what = "no path works, neither directly nor through a manager";
      const advice = `open ${udp} on the managers to ${node} and ${path.Hostname}`;
      const pathProblem = path.Type === "none" ? { what, advice } : null;
      return { node, peer: path.Hostname, check: "mesh", problem: pathProblem };
    });
  });
}
