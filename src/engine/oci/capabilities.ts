/** Computes a container's capabilities from Docker's 14 defaults and the added and dropped ones. */
import { failure } from "../../lib/errors.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { ContainerSpec } from "../../model/task.ts";

/** Docker's default set (moby oci/caps/defaults.go). */
export const defaultCapabilities: readonly string[] = [
  "CAP_CHOWN",
  "CAP_DAC_OVERRIDE",
  "CAP_FSETID",
  "CAP_FOWNER",
  "CAP_MKNOD",
  "CAP_NET_RAW",
  "CAP_SETGID",
  "CAP_SETUID",
  "CAP_SETFCAP",
  "CAP_SETPCAP",
  "CAP_NET_BIND_SERVICE",
  "CAP_SYS_CHROOT",
  "CAP_KILL",
  "CAP_AUDIT_WRITE",
];
/** All Linux capabilities as of kernel 5.9 (capability.h). */
const allCapabilities: readonly string[] = [
  ...defaultCapabilities,
  "CAP_DAC_READ_SEARCH",
  "CAP_LINUX_IMMUTABLE",
  "CAP_NET_BROADCAST",
  "CAP_NET_ADMIN",
  "CAP_IPC_LOCK",
  "CAP_IPC_OWNER",
  "CAP_SYS_MODULE",
  "CAP_SYS_RAWIO",
  "CAP_SYS_PTRACE",
  "CAP_SYS_PACCT",
  "CAP_SYS_ADMIN",
  "CAP_SYS_BOOT",
  "CAP_SYS_NICE",
  "CAP_SYS_RESOURCE",
  "CAP_SYS_TIME",
  "CAP_SYS_TTY_CONFIG",
  "CAP_LEASE",
  "CAP_AUDIT_CONTROL",
  "CAP_MAC_OVERRIDE",
  "CAP_MAC_ADMIN",
  "CAP_SYSLOG",
  "CAP_WAKE_ALARM",
  "CAP_BLOCK_SUSPEND",
  "CAP_AUDIT_READ",
  "CAP_PERFMON",
  "CAP_BPF",
  "CAP_CHECKPOINT_RESTORE",
];

/**
 * Returns the capabilities after applying `add` and `drop`, which may contain `ALL` (moby
 * oci/caps/utils.go TweakCapabilities). Throws "invalid" for an unknown capability.
 */
export function resolveCapabilities(
  add: readonly string[],
  drop: readonly string[],
): readonly string[] {
  const added = add.map(normalizeName);
  const dropped = new Set(drop.map(normalizeName));
  const base = dropped.has(allKeyword)
    ? []
    : added.includes(allKeyword)
      ? allCapabilities
      : defaultCapabilities;
  const result = new Set([...base.filter((name) => !dropped.has(name)), ...added]);
  result.delete(allKeyword);
  return [...result];
}

/**
 * Returns the capabilities of a container and its exec processes. A privileged container has all
 * capabilities, even those that it drops.
 */
export function containerCapabilities(
  spec: Pick<ContainerSpec, "capabilityAdd" | "capabilityDrop">,
  hostConfig: Pick<HostConfig, "privileged"> | undefined,
): readonly string[] {
  if (hostConfig?.privileged) return allCapabilities;
  return resolveCapabilities(spec.capabilityAdd, spec.capabilityDrop);
}

const allKeyword = "ALL";

function normalizeName(name: string): string {
  const upper = name.toUpperCase();
  if (upper === allKeyword) return allKeyword;
  const prefixedName = upper.startsWith("CAP_") ? upper : `CAP_${upper}`;
  if (!allCapabilities.includes(prefixedName)) {
    throw failure("invalid", `invalid capability: ${JSON.stringify(name)}`);
  }
  return prefixedName;
}
