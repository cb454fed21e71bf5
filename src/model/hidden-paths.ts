/**
 * The paths in /proc and /sys that Docker masks or makes read-only in containers (moby
 * oci/defaults.go).
 */
import type { HostConfig } from "./host-config.ts";

export interface HiddenPaths {
  readonly masked: readonly string[];
  readonly readonly: readonly string[];
}

const defaultPaths: HiddenPaths = {
  masked: [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
  ],
  readonly: ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"],
};

/**
 * Returns the masked and read-only paths of a container. A privileged container has none unless it
 * lists them. `thermalPaths` are the host's files that expose CPU thermal data.
 */
export function resolveHiddenPaths(
  hostConfig: Pick<HostConfig, "privileged" | "maskedPaths" | "readonlyPaths"> | undefined,
  thermalPaths: readonly string[],
): HiddenPaths {
  const defaults = hostConfig?.privileged
    ? { masked: [], readonly: [] }
    : { ...defaultPaths, masked: [...defaultPaths.masked, ...thermalPaths] };
  return {
    masked: hostConfig?.maskedPaths ?? defaults.masked,
    readonly: hostConfig?.readonlyPaths ?? defaults.readonly,
  };
}
