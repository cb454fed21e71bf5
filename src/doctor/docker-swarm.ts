/** Adapts the checks to a host whose dockerd is in a swarm, which `shoal import docker` takes over. */
import type { Finding, HostFacts } from "./types.ts";

/** dockerd listens on the first port on a manager, and on the second on every member of a swarm. */
export const dockerSwarmPorts: readonly number[] = [2377, 7946];

/** Returns true if the import, and not `shoal swarm init`, is going to create Shoal's swarm. */
export function awaitsImport(facts: Pick<HostFacts, "inSwarm" | "inDockerSwarm">): boolean {
  return facts.inDockerSwarm && facts.inSwarm !== true;
}

export function dockerSwarmFindings(facts: HostFacts): readonly Finding[] {
  if (!awaitsImport(facts)) return [];
  const { clusterPort, dataPathPort } = facts.settings;
  return [
    {
      check: "docker swarm",
      status: "note",
      message: `dockerd is in a swarm, so the checks use the ports of an import: TCP ${clusterPort} and UDP ${dataPathPort}.`,
      advice:
        "Keep Docker's swarm running, and do not create a swarm in Shoal. To take it over, begin on one of Docker's managers with:",
      commands: ["shoal import docker check"],
    },
  ];
}
