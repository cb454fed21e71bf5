/** The schema of the keys of a Compose service that configure its container. */
import {
  castableBoolean,
  either,
  list,
  listOrMap,
  nullable,
  record,
  refused,
  type Schema,
  string,
  stringified,
} from "../../files/schema-types.ts";

const rates = list(record({ path: string, rate: stringified }));
const oneOf = (...allowedValues: readonly string[]): Schema => ({ ...string, allowedValues });
const windowsOnly = (advice: string) => refused(`It applies only to Windows containers. ${advice}`);

export const containerKeys: Readonly<Record<string, Schema>> = {
  annotations: listOrMap,
  blkio_config: record({
    weight: stringified,
    weight_device: list(record({ path: string, weight: stringified })),
    device_read_bps: rates,
    device_write_bps: rates,
    device_read_iops: rates,
    device_write_iops: rates,
  }),
  cgroup: oneOf("host", "private"),
  cgroup_parent: string,
  cpu_count: windowsOnly("Use `cpus`."),
  cpu_percent: windowsOnly("Use `cpus`."),
  cpu_period: stringified,
  cpu_quota: stringified,
  cpu_rt_period: stringified,
  cpu_rt_runtime: stringified,
  cpu_shares: stringified,
  cpus: stringified,
  cpuset: stringified,
  credential_spec: windowsOnly("Pass credentials with `secrets`."),
  device_cgroup_rules: list(string),
  devices: list(
    either(
      string,
      record(
        { source: string, target: string, permissions: string },
        { required: ["source"], others: "extensions" },
      ),
    ),
  ),
  dns_opt: list(string),
  domainname: string,
  group_add: list(stringified),
  ipc: string,
  isolation: oneOf("default", ""),
  mac_address: refused(
    "The MAC address of a task is derived from its IP address. Remove the key, and identify the service by its name.",
  ),
  mem_limit: stringified,
  mem_reservation: stringified,
  mem_swappiness: stringified,
  memswap_limit: stringified,
  oom_kill_disable: castableBoolean,
  pid: nullable(string),
  pids_limit: stringified,
  privileged: castableBoolean,
  security_opt: list(string),
  shm_size: stringified,
  storage_opt: record({ size: stringified }),
  tmpfs: either(string, list(string)),
  // Shoal does not remap users, so every container is in the node's user namespace.
  userns_mode: oneOf("host", ""),
  uts: string,
};
