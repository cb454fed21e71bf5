/** Maps the fields of the Engine API's service spec to the keys of a Compose file. It imports nothing, because the dashboard loads it. */

/**
 * What the value of a field can contain.
 * - `setting`: A number, a choice, a port or an image, which is never a secret.
 * - `name`: A name, a path or an address. It is a secret only if the user keeps it in a variable.
 * - `text`: Anything, so a plan hides it. A field that this file does not know has this kind.
 */
export type ValueKind = "setting" | "name" | "text";

export interface ComposeKey {
  /** Such as `environment.MODE` or `volumes[/data].source`. */
  readonly key: string;
  readonly kind: ValueKind;
  /** Set for a label, whose definition can make its kind less strict. */
  readonly label?: string;
  /** Set for a field of a list's item, such as `volumes[/data]` and `source`. */
  readonly item?: { readonly key: string; readonly field: string };
}

/** A field that ends with a dot is a mapping, and the rest of the path is the user's key. */
type Table = Readonly<Record<string, readonly [key: string, kind: ValueKind]>>;

const updateConfig: Table = {
  Parallelism: ["parallelism", "setting"],
  Delay: ["delay", "setting"],
  FailureAction: ["failure_action", "setting"],
  Monitor: ["monitor", "setting"],
  MaxFailureRatio: ["max_failure_ratio", "setting"],
  Order: ["order", "setting"],
};

const container: Table = {
  Image: ["image", "setting"],
  "Labels.com.docker.compose.config-hash": ["depends_on.restart", "setting"],
  "Labels.": ["labels.", "text"],
  Command: ["entrypoint", "text"],
  Args: ["command", "text"],
  Hostname: ["hostname", "name"],
  "Env.": ["environment.", "text"],
  Dir: ["working_dir", "name"],
  User: ["user", "name"],
  Groups: ["group_add", "name"],
  "Privileges.NoNewPrivileges": ["security_opt.no-new-privileges", "setting"],
  "Privileges.SELinuxContext.": ["security_opt.label.", "name"],
  "Privileges.AppArmor.Mode": ["security_opt.apparmor", "setting"],
  "Privileges.Seccomp.Mode": ["security_opt.seccomp", "setting"],
  "Privileges.Seccomp.Profile": ["security_opt.seccomp.profile", "text"],
  TTY: ["tty", "setting"],
  OpenStdin: ["stdin_open", "setting"],
  StopSignal: ["stop_signal", "setting"],
  StopGracePeriod: ["stop_grace_period", "setting"],
  ReadOnly: ["read_only", "setting"],
  Hosts: ["extra_hosts", "name"],
  "Sysctls.": ["sysctls.", "name"],
  CapabilityAdd: ["cap_add", "setting"],
  CapabilityDrop: ["cap_drop", "setting"],
  OomScoreAdj: ["oom_score_adj", "setting"],
  Init: ["init", "setting"],
  Isolation: ["isolation", "setting"],
  "DNSConfig.Nameservers": ["dns", "name"],
  "DNSConfig.Search": ["dns_search", "name"],
  "DNSConfig.Options": ["dns_opt", "name"],
  "Healthcheck.Test": ["healthcheck.test", "text"],
  "Healthcheck.Interval": ["healthcheck.interval", "setting"],
  "Healthcheck.Timeout": ["healthcheck.timeout", "setting"],
  "Healthcheck.StartPeriod": ["healthcheck.start_period", "setting"],
  "Healthcheck.StartInterval": ["healthcheck.start_interval", "setting"],
  "Healthcheck.Retries": ["healthcheck.retries", "setting"],
};

const task: Table = {
  ...nest("ContainerSpec.", "", container),
  ...nest("Resources.", "deploy.resources.", {
    "Limits.NanoCPUs": ["limits.cpus", "setting"],
    "Limits.MemoryBytes": ["limits.memory", "setting"],
    "Limits.Pids": ["limits.pids", "setting"],
    "Reservations.NanoCPUs": ["reservations.cpus", "setting"],
    "Reservations.MemoryBytes": ["reservations.memory", "setting"],
    "Reservations.GenericResources": ["reservations.generic_resources", "name"],
  }),
  "Resources.SwapBytes": ["memswap_limit (swap)", "setting"],
  "Resources.MemorySwappiness": ["mem_swappiness", "setting"],
  ...nest("RestartPolicy.", "deploy.restart_policy.", {
    Condition: ["condition", "setting"],
    Delay: ["delay", "setting"],
    MaxAttempts: ["max_attempts", "setting"],
    Window: ["window", "setting"],
  }),
  "Placement.Constraints": ["deploy.placement.constraints", "name"],
  "Placement.Preferences": ["deploy.placement.preferences", "name"],
  "Placement.MaxReplicas": ["deploy.placement.max_replicas_per_node", "setting"],
  "Placement.Platforms": ["platform", "setting"],
  "LogDriver.Name": ["logging.driver", "setting"],
  "LogDriver.Options.": ["logging.options.", "text"],
  ForceUpdate: ["forced updates", "setting"],
  Runtime: ["task runtime", "setting"],
};

const service: Table = {
  ...nest("TaskTemplate.", "", task),
  Name: ["name", "setting"],
  "Labels.com.docker.stack.image": ["image (as written)", "setting"],
  "Labels.shoal.depends_on": ["depends_on", "name"],
  "Labels.shoal.pre_start": ["pre_start", "text"],
  "Labels.": ["deploy.labels.", "text"],
  "Mode.Replicated.Replicas": ["deploy.replicas", "setting"],
  "Mode.ReplicatedJob.TotalCompletions": ["deploy.replicas (job)", "setting"],
  "Mode.ReplicatedJob.MaxConcurrent": ["deploy.replicas (at a time)", "setting"],
  ...nest("UpdateConfig.", "deploy.update_config.", updateConfig),
  ...nest("RollbackConfig.", "deploy.rollback_config.", updateConfig),
  "EndpointSpec.Mode": ["deploy.endpoint_mode", "setting"],
  "EndpointSpec.Ports": ["ports", "setting"],
};

const mount: Table = {
  Type: ["type", "setting"],
  Source: ["source", "name"],
  Target: ["target", "name"],
  ReadOnly: ["read_only", "setting"],
  Consistency: ["consistency", "setting"],
  "BindOptions.Propagation": ["bind.propagation", "setting"],
  "BindOptions.NonRecursive": ["bind.recursive (disabled)", "setting"],
  "BindOptions.ReadOnlyNonRecursive": ["bind.recursive (writable)", "setting"],
  "BindOptions.ReadOnlyForceRecursive": ["bind.recursive (readonly)", "setting"],
  "BindOptions.CreateMountpoint": ["bind.create_host_path", "setting"],
  "VolumeOptions.NoCopy": ["volume.nocopy", "setting"],
  "VolumeOptions.Subpath": ["volume.subpath", "name"],
  "VolumeOptions.Labels.": ["labels.", "text"],
  "VolumeOptions.DriverConfig.Name": ["driver", "name"],
  "VolumeOptions.DriverConfig.Options.": ["driver_opts.", "text"],
  "ImageOptions.Subpath": ["image.subpath", "name"],
  "TmpfsOptions.SizeBytes": ["tmpfs.size", "setting"],
  "TmpfsOptions.Mode": ["tmpfs.mode", "setting"],
  "TmpfsOptions.Options": ["tmpfs.options", "name"],
};

const file: Table = {
  "File.Name": ["target", "name"],
  "File.UID": ["uid", "setting"],
  "File.GID": ["gid", "setting"],
  "File.Mode": ["mode", "setting"],
  SecretName: ["source", "name"],
  ConfigName: ["source", "name"],
  SecretID: ["id", "setting"],
  ConfigID: ["id", "setting"],
};

/** The lists whose items are compared one by one. The field `target` identifies an item. */
const lists: Readonly<Record<string, readonly [key: string, fields: Table]>> = {
  Mounts: ["volumes", mount],
  Secrets: ["secrets", file],
  Configs: ["configs", file],
  Networks: [
    "networks",
    {
      Target: ["target", "name"],
      Aliases: ["aliases", "name"],
      "DriverOpts.": ["driver_opts.", "text"],
    },
  ],
  Ulimits: [
    "ulimits",
    { Name: ["target", "setting"], Soft: ["soft", "setting"], Hard: ["hard", "setting"] },
  ],
  ReleaseSteps: ["pre_start", { Image: ["image", "setting"] }],
};
const itemPattern = /^(?:TaskTemplate\.(?:ContainerSpec\.)?)?(\w+)\[(.*?)\]\.([A-Z].*)$/s;

/** `field` is a path such as `TaskTemplate.ContainerSpec.Env.MODE`. */
export function findComposeKey(field: string): ComposeKey {
  const [, listName = "", name, rest = ""] = itemPattern.exec(field) ?? [];
  const list = Object.hasOwn(lists, listName) ? lists[listName] : undefined;
  if (list === undefined) return lookUp(service, field);
  const found = lookUp(list[1], rest);
  const item = { key: `${list[0]}[${name}]`, field: found.key };
  return { ...found, key: `${item.key}.${found.key}`, item };
}

function lookUp(table: Table, field: string): ComposeKey {
  const exact = Object.hasOwn(table, field) ? table[field] : undefined;
  if (exact !== undefined) return { key: exact[0], kind: exact[1] };
  for (const [prefix, [key, kind]] of Object.entries(table)) {
    if (!prefix.endsWith(".") || !field.startsWith(prefix)) continue;
    const name = field.slice(prefix.length);
    return { key: key + name, kind, ...(prefix.endsWith("Labels.") && { label: name }) };
  }
  return { key: field, kind: "text" };
}

function nest(fieldPrefix: string, keyPrefix: string, table: Table): Table {
  return Object.fromEntries(
    Object.entries(table).map(([field, [key, kind]]) => [
      fieldPrefix + field,
      [keyPrefix + key, kind],
    ]),
  );
}
