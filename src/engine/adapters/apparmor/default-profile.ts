/** The AppArmor profile that confines containers by default. */
import { defaultAppArmorProfile } from "../../../model/apparmor.ts";

/**
 * Returns a pattern for every path that begins with `base` but does not continue with `allowed`.
 * A deny rule cannot have exceptions, so the pattern lists each position at which a path can differ.
 */
export function allExcept(base: string, allowed: string): string {
  const branches = [...allowed].map((letter, index) => `${allowed.slice(0, index)}[^${letter}]`);
  return `${base}{${branches.join(",")}}**`;
}

/**
 * Returns the source of the default profile. If `hasAbi3` is true, it pins the feature set of
 * AppArmor 3.0, so that newer kernels do not deny additional operations.
 */
export function defaultProfileText(hasAbi3: boolean): string {
  return `${hasAbi3 ? "abi <abi/3.0>," : ""}
profile ${defaultAppArmorProfile} flags=(attach_disconnected,mediate_deleted) {
  # Namespaces, capabilities and seccomp decide these. Programs inherit this profile,
  # so the host's profile for a path such as /usr/sbin/rsyslogd never applies.
  file,
  capability,
  network,
  unix,
  umount,
  deny mount,

  # A container can signal and trace only containers. The host can do both to a container.
  signal (receive),
  signal (send) peer=${defaultAppArmorProfile},
  ptrace (readby, tracedby),
  ptrace (read, trace) peer=${defaultAppArmorProfile},

  # In /proc, only the directories of processes and the shared memory limits are writable.
  deny /proc/[^0-9s]** w,
  deny ${allExcept("/proc/s", "ys/kernel/shm")} w,
  deny /proc/{kcore,sysrq-trigger} rwlk,

  # In /sys, only cgroups are writable.
  deny ${allExcept("/sys/", "fs/cgroup")} wlk,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwlk,
}
`;
}
