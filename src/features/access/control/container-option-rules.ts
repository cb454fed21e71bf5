/** The rights that the options in the label `shoal.container` need. */

import {
  type ContainerOptions,
  containerOptions,
  splitTmpfs,
} from "../../../model/container-options.ts";
import type { Grant } from "../model/user.ts";
import {
  checkFields,
  type FieldRules,
  type RuleContext,
  requireAdmin,
  requireGrant,
} from "./rule.ts";
import { checkSelinuxOption } from "./selinux-rules.ts";

/** The tmpfs options other than `bind`, `remount`, `dev` and mount propagation. */
const harmlessTmpfsOption =
  /^((size|mode|uid|gid|nr_inodes)=\w+%?|r[ow]|nodev|defaults|(no)?(exec|suid|atime|diratime|relatime))$/;
/** The CPU shares of a container that sets none. */
const defaultCpuShares = 1024;

export function checkTmpfsOptions(options: readonly string[], context: RuleContext): void {
  const option = options.find((candidate) => !harmlessTmpfsOption.test(candidate));
  if (option !== undefined) requireAdmin(context, `use the tmpfs option ${option}`);
}

const needs = (grant: Grant, attempt: string) => (_value: unknown, context: RuleContext) =>
  requireGrant(context, grant, attempt);

const optionRules: FieldRules<ContainerOptions> = {
  // OCI runtimes take instructions from annotations.
  annotations: needs("unconfined", "set annotations"),
  blkio_config: ({ weight, ...devices }, context) => {
    if (weight !== undefined || devices.weight_device !== undefined) {
      requireGrant(context, "priority", "set a block I/O weight");
    }
    if (Object.keys(devices).length > 0) requireGrant(context, "devices", "name a block device");
  },
  cgroup: (mode, context) => {
    if (mode === "host") requireGrant(context, "unconfined", "use the node's cgroup namespace");
  },
  cgroup_parent: "admin",
  // The managers refuse these two beside a CPU limit, which a quota requires.
  cpu_period: "free",
  cpu_quota: "free",
  // The CPU limit does not apply to real-time processes.
  cpu_rt_period: "admin",
  cpu_rt_runtime: "admin",
  cpu_shares: (shares, context) => {
    if (shares <= defaultCpuShares) return;
    requireGrant(context, "priority", `set cpu_shares above ${defaultCpuShares}`);
  },
  cpuset: "free",
  device_cgroup_rules: needs("devices", "set device_cgroup_rules"),
  devices: needs("devices", "use devices"),
  domainname: "free",
  entrypoint: "free",
  ipc: (mode, context) => {
    if (mode === "host") requireAdmin(context, "use the node's IPC namespace");
  },
  // It cannot exceed the memory limit.
  mem_reservation: "free",
  oom_kill_disable: needs("priority", "disable the OOM killer"),
  pid: (_mode, context) => requireAdmin(context, "use the node's PID namespace"),
  privileged: (_value, context) => requireAdmin(context, "run a privileged container"),
  // New labels can lock the node's programs out of a path, even if it is mounted read-only.
  relabel: (_value, context) =>
    checkSelinuxOption(context, "change SELinux labels with the mount option z or Z"),
  security_opt: (options, context) => {
    for (const option of options) {
      const attempt = `use the security option ${option}`;
      // A task that can write to its cgroup can raise its limits.
      if (option.startsWith("writable-cgroups")) requireAdmin(context, attempt);
      requireGrant(context, "unconfined", attempt);
    }
  },
  // Shared memory and tmpfs count towards the memory limit.
  shm_size: "free",
  tmpfs: (entries, context) => {
    for (const entry of entries) checkTmpfsOptions(splitTmpfs(entry).options, context);
  },
  uts: needs("host-network", "use the node's UTS namespace"),
};

/** An invalid label needs no rule, because the managers refuse it. */
export function checkContainerOptions(text: string, context: RuleContext): void {
  checkFields(optionRules, containerOptions.parse(text) ?? {}, context);
}
