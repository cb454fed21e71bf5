/** Compares the settings of the two daemons that decide how containers are confined and connected. */
import type { IdMapping } from "../../../model/user-namespace.ts";
import type { EngineState, HostInventory } from "../inventory.ts";
import type { EngineInfo } from "../types.ts";
import type { Reporter } from "./convert.ts";

const restartAdvice = "in /etc/shoal/daemon.json, and restart shoald";

export function checkDaemonSettings({ docker, shoal }: HostInventory, report: Reporter): void {
  if (docker === null) return;
  if (uses(docker.info, "rootless"))
    report.obstacle("dockerd uses rootless, which Shoal does not support");
  if (shoal === null) return;
  checkRemap(docker.info, shoal.info, report);
  if (uses(docker.info, "selinux") && !uses(shoal.info, "selinux")) {
    report.obstacle(
      `dockerd confines containers with SELinux, and shoald does not; set "selinux-enabled": true ${restartAdvice}`,
    );
  } else if (uses(shoal.info, "selinux") && !uses(docker.info, "selinux")) {
    report.note("only shoald uses selinux-enabled, so bind mounts may need the option z");
  }
  checkBridge(docker, shoal, report);
}

/** Returns dockerd's mapping. Only shoald reports all ranges, and a difference is an obstacle. */
export function findRemap({ docker, shoal }: HostInventory): IdMapping | undefined {
  return docker !== null && uses(docker.info, "userns") ? shoal?.info.UsernsRemap : undefined;
}

function uses({ SecurityOptions }: EngineInfo, name: string): boolean {
  return (SecurityOptions ?? []).some((option) => option.split(",")[0] === `name=${name}`);
}

function checkRemap(docker: EngineInfo, { UsernsRemap: remap }: EngineInfo, report: Reporter) {
  if (!uses(docker, "userns")) {
    if (remap === undefined) return;
    return report.note(
      "only shoald uses userns-remap, so containers lose root's access to bind mounts, and cannot be privileged or share the host's namespaces",
    );
  }
  const advice = `set "userns-remap" to dockerd's value ${restartAdvice}`;
  if (remap === undefined)
    return report.obstacle(`dockerd uses userns-remap, and shoald does not; ${advice}`);
  // dockerd names its data root after the host's IDs of the containers' root.
  const before = docker.DockerRootDir.split("/").at(-1)?.replace(".", ":");
  const after = `${remap.uids[0]?.hostId}:${remap.gids[0]?.hostId}`;
  if (before === after) return;
  report.obstacle(
    `userns-remap maps root to ${before} in dockerd and ${after} in shoald; ${advice}`,
  );
}

function checkBridge(docker: EngineState, shoal: EngineState, report: Reporter): void {
  const [before, after] = [describeBridge(docker), describeBridge(shoal)];
  const { device } = before;
  if (device === undefined || device === "docker0") return;
  const range = '"fixed-cidr" to a part of the subnet that Docker\'s containers do not use';
  if (device !== after.device) {
    const isUsed = docker.containers.some(
      ({ NetworkSettings }) => NetworkSettings?.Networks?.["bridge"],
    );
    report[isUsed ? "obstacle" : "note"](
      `dockerd's default network uses the bridge ${device}, and shoald's does not; set "bridge": "${device}" and ${range} ${restartAdvice}`,
    );
  } else if (before.firstAddress === after.firstAddress) {
    report.obstacle(
      `both daemons would assign the same addresses on the bridge ${device}; set ${range} ${restartAdvice}`,
    );
  } else {
    report.note(
      `containers on the bridge ${device} get new addresses from ${after.range}, which Docker's containers must not use`,
    );
  }
}

function describeBridge({ networks }: EngineState) {
  const network = networks.find(({ Name }) => Name === "bridge");
  const { IPRange, Subnet } =
    network?.IPAM?.Config?.find((pool) => pool.Subnet?.includes(".")) ?? {};
  const range = IPRange || Subnet;
  const device = network?.Options?.["com.docker.network.bridge.name"];
  return { device, range, firstAddress: range?.split("/")[0] };
}
