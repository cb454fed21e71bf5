/** Checks that no other program holds the swarm's ports or the API's addresses. */
import { awaitsImport } from "./docker-swarm.ts";
import { type Finding, type HostFacts, type Listener, skipped } from "./types.ts";

type Facts = Pick<
  HostFacts,
  "daemonPid" | "inSwarm" | "inDockerSwarm" | "isRoot" | "settings" | "sockets"
>;

export function socketFindings(facts: Facts): readonly Finding[] {
  const { settings, sockets } = facts;
  if ("unavailable" in sockets) return [skipped("ports", sockets)];
  const options = awaitsImport(facts)
    ? "`shoal import docker prepare --listen-addr :PORT`"
    : "--listen-addr and --advertise-addr";
  // Stopping dockerd would stop the workloads of its swarm.
  const remedy = sockets.cluster?.owner?.name === "dockerd" ? "Give" : "Stop that program, or give";
  return [
    listenerFinding(
      facts,
      `tcp ${settings.clusterPort}`,
      sockets.cluster,
      `${remedy} Shoal another port with ${options}.`,
    ),
    dataPathFinding(facts, sockets.dataPath),
    ...sockets.api.map(({ address, listener }) =>
      listenerFinding(
        facts,
        address,
        listener,
        'Stop that program, or change "hosts" in daemon.json.',
      ),
    ),
    dockerSocketFinding(facts, sockets.docker),
  ];
}

function listenerFinding(
  { daemonPid, isRoot }: Facts,
  check: string,
  listener: Listener | null,
  advice: string,
): Finding {
  if (listener === null) return { check, status: "ok", message: "The address is free." };
  const { owner } = listener;
  if (owner === null && !isRoot) {
    return skipped(check, {
      unavailable: "The address is in use. Identifying its owner requires root.",
    });
  }
  if (owner?.pid === daemonPid) return { check, status: "ok", message: "Shoal listens here." };
  if (owner?.name === "systemd" && check.endsWith("/shoal.sock")) {
    return { check, status: "ok", message: "systemd holds the socket for Shoal." };
  }
  const name = owner === null ? "an unidentified program" : `${owner.name} (PID ${owner.pid})`;
  return { check, status: "failed", message: `The address is in use by ${name}.`, advice };
}

function dataPathFinding(facts: Facts, listener: Listener | null): Finding {
  const check = `udp ${facts.settings.dataPathPort}`;
  const advice = awaitsImport(facts)
    ? "another port with `shoal import docker prepare --data-path-port PORT`."
    : "another port with --data-path-port when you create the swarm.";
  if (listener === null || listener.owner !== null || !facts.isRoot) {
    return listenerFinding(facts, check, listener, `Stop that program, or choose ${advice}`);
  }
  // The socket of a VXLAN device belongs to the kernel, so it has no owning process to identify.
  if (facts.inSwarm === true) {
    return { check, status: "ok", message: "The kernel holds the port, as expected in a swarm." };
  }
  return {
    check,
    status: "failed",
    message: "A tunnel in the kernel, such as an overlay network of dockerd, uses the port.",
    advice: facts.inDockerSwarm ? `Choose ${advice}` : `Remove that tunnel, or choose ${advice}`,
  };
}

function dockerSocketFinding(facts: Facts, listener: Listener | "shoal" | null): Finding {
  const check = "docker.sock";
  if (listener === "shoal")
    return { check, status: "ok", message: "The path leads to Shoal's socket." };
  const advice =
    "The Docker CLI connects to that program by default. Select Shoal with DOCKER_HOST or `docker -H`.";
  const finding = listenerFinding(facts, check, listener, advice);
  // Shoal works without this path.
  return finding.status === "failed" ? { ...finding, status: "warning" } : finding;
}
