/** Derives all findings of `shoal doctor` from the facts about a host. */

import { addressFindings } from "./addresses.ts";
import { distributionFinding } from "./distribution.ts";
import { dockerSwarmFindings } from "./docker-swarm.ts";
import { firewallFindings } from "./firewall.ts";
import { httpProxyFindings } from "./http-proxy.ts";
import { kernelFindings } from "./kernel.ts";
import { meshFindings } from "./mesh.ts";
import { programFindings } from "./programs.ts";
import { socketFindings } from "./sockets.ts";
import { type Finding, type HostFacts, type StorageFacts, skipped } from "./types.ts";
import { userNamespaceFinding } from "./user-namespaces.ts";

const gibibyte = 1024 ** 3;
const freeBytesMin = gibibyte;
const freeBytesRecommended = 5 * gibibyte;
const freeInodesMin = 10_000;

export function diagnoseHost(facts: HostFacts): readonly Finding[] {
  const { storage } = facts;
  return [
    configurationFinding(facts),
    ...daemonFindings(facts),
    distributionFinding(facts.osRelease),
    ...kernelFindings(facts.kernel),
    cgroupFinding(facts),
    ...("unavailable" in storage
      ? [skipped("data root", storage)]
      : [fileSystemFinding(storage), spaceFinding(storage), ...accessFindings(storage)]),
    userNamespaceFinding(facts.userNamespaces),
    ...firewallFindings(facts),
    ...meshFindings(facts),
    ...dockerSwarmFindings(facts),
    ...socketFindings(facts),
    clockFinding(facts),
    mtuFinding(facts),
    ...addressFindings(facts),
    ...programFindings(facts.programs),
    ...httpProxyFindings(facts.daemonWarnings),
  ];
}

function configurationFinding({ configuration, hostSettingsError }: HostFacts): Finding {
  const check = "configuration";
  if ("unavailable" in configuration) return skipped(check, configuration);
  if (hostSettingsError) {
    const advice = "The daemon does not start until you correct this.";
    return { check, status: "failed", message: hostSettingsError, advice };
  }
  const { error } = configuration;
  if (error === null) return { check, status: "ok", message: "The daemon's settings are valid." };
  const advice = "Correct the setting. The other checks assumed the default settings.";
  return { check, status: "failed", message: error, advice };
}

function daemonFindings({ daemonPid, isDaemonResponsive }: HostFacts): readonly Finding[] {
  const check = "daemon";
  if (isDaemonResponsive === null) return [];
  if (isDaemonResponsive) return [{ check, status: "ok", message: "The daemon responds." }];
  const message = `The daemon (PID ${daemonPid}) is running, but does not respond.`;
  const advice =
    "Unless its log shows that it is still starting, kill it and start its service again. Containers keep running.";
  return [{ check, status: "failed", message, advice, commands: [`kill -KILL ${daemonPid}`] }];
}

function cgroupFinding({ cgroups }: HostFacts): Finding {
  const check = "cgroups";
  if ("unavailable" in cgroups) return skipped(check, cgroups);
  const limits = Object.entries({
    memory: cgroups.memory,
    swap: cgroups.swap,
    "CPU shares": cgroups.cpuShares,
    "CPU quota": cgroups.cpuQuota,
    cpuset: cgroups.cpuset,
    PIDs: cgroups.pids,
  });
  const missing = limits.filter(([, isSupported]) => !isSupported).map(([name]) => name);
  if (missing.length === 0) {
    return { check, status: "ok", message: "The controllers for all limits are available." };
  }
  if (missing.length === limits.length) {
    return {
      check,
      status: "failed",
      message: "No cgroup controller is available.",
      advice:
        "Mount cgroup2 at /sys/fs/cgroup. If the host is itself a container, delegate the controllers to it.",
    };
  }
  const advice = [
    !cgroups.memory && "Add cgroup_enable=memory to the kernel command line and reboot.",
    !cgroups.swap && "Swap limits need swapaccount=1 on the kernel command line.",
    missing.some((name) => name !== "memory" && name !== "swap") &&
      "Boot a kernel with the cpu, cpuset and pids controllers and CONFIG_CFS_BANDWIDTH.",
  ];
  return {
    check,
    status: "warning",
    message: `The kernel cannot enforce these limits: ${missing.join(", ")}.`,
    advice: advice.filter(Boolean).join(" "),
  };
}

/** The file system types that overlayfs rejects as its upper layer. */
const unsupportedTypes = /^(nfs4?|cifs|smb3|9p|ceph|overlay|aufs|ecryptfs|vfat|exfat|squashfs)$/;

function fileSystemFinding({ dataRoot, readOnly, type, xfsFileTypes }: StorageFacts): Finding {
  const check = "data root";
  const subject = `${dataRoot} is on ${type}`;
  const advice =
    'Set "data-root" to a directory on a writable ext4, XFS (ftype=1) or Btrfs file system.';
  const problem = (status: Finding["status"], reason: string): Finding => {
    return { check, status, message: `${subject}, which ${reason}.`, advice };
  };
  if (readOnly) {
    const advice =
      "Look for disk errors in the kernel's log, repair the file system, and mount it read-write. Another \"data-root\" would lack this node's identity and volumes.";
    return { ...problem("failed", "is mounted read-only"), advice };
  }
  if (unsupportedTypes.test(type)) return problem("failed", "cannot hold overlayfs layers");
  if (type === "tmpfs") return problem("warning", "loses its contents at a reboot");
  if (type === "zfs") return problem("warning", "supports overlayfs only since OpenZFS 2.2");
  if (xfsFileTypes === false) return problem("failed", "was formatted with ftype=0");
  if (type === "xfs" && xfsFileTypes === null) {
    return skipped(check, { unavailable: `${subject}, but xfs_info could not confirm ftype=1.` });
  }
  return /^(ext[34]|xfs|btrfs|f2fs)$/.test(type)
    ? { check, status: "ok", message: `${subject}.` }
    : problem("warning", "is not known to support overlayfs");
}

function accessFindings({ dataRoot, isOpen }: StorageFacts): readonly Finding[] {
  if (!isOpen) return [];
  const message = `Every user can reach the volumes in ${dataRoot}, and so can a process that leaves a container with a user namespace.`;
  const advice =
    "Give that directory the mode 710, unless a program of the host needs this access.";
  return [{ check: "data root access", status: "note", message, advice }];
}

function spaceFinding({ dataRoot, freeBytes, freeInodes }: StorageFacts): Finding {
  const check = "free space";
  const advice =
    'Free some space, for example with `docker system prune`, or set "data-root" to a larger file system.';
  if (freeInodes !== null && freeInodes < freeInodesMin) {
    return {
      check,
      status: "failed",
      message: `${dataRoot} has ${freeInodes} free inodes.`,
      advice,
    };
  }
  const message = `${dataRoot} has ${(freeBytes / gibibyte).toFixed(1)} GiB free.`;
  if (freeBytes >= freeBytesRecommended) return { check, status: "ok", message };
  return { check, status: freeBytes < freeBytesMin ? "failed" : "warning", message, advice };
}

function clockFinding({ clock }: HostFacts): Finding {
  const check = "clock";
  if ("unavailable" in clock) return skipped(check, clock);
  if (clock.synchronized) return { check, status: "ok", message: "The clock is synchronized." };
  return {
    check,
    status: "warning",
    message: "The kernel reports that the clock is not synchronized.",
    advice:
      "Certificates and scheduled jobs depend on the time. Run an NTP client such as chrony, or `timedatectl set-ntp true` on a host with systemd.",
  };
}

function mtuFinding({ network: { uplink, uplinkMtu }, settings }: HostFacts): Finding {
  const check = "mtu";
  if (uplink === null) return skipped(check, { unavailable: "The host has no IPv4 route." });
  if (uplinkMtu === null) {
    return skipped(check, { unavailable: "Reading the MTU requires the ip command." });
  }
  const subject = `${uplink} has an MTU of ${uplinkMtu}`;
  if (uplinkMtu >= settings.bridgeMtu) return { check, status: "ok", message: `${subject}.` };
  return {
    check,
    status: "warning",
    message: `${subject}, but the default bridge network has ${settings.bridgeMtu}.`,
    advice: `Shoal adjusts TCP connections, but large UDP packets can be lost. Set "mtu": ${uplinkMtu} and "default-network-opts": {"bridge": {"com.docker.network.driver.mtu": "${uplinkMtu}"}} in daemon.json, and restart the daemon.`,
  };
}
