/** The keys and value types of a stack file, for Compose file versions 3.0 to 3.13. */

export type Kind = "string" | "number" | "integer" | "boolean" | "null" | "mapping" | "list";

/** The schema for one value in the file. */
export interface Shape {
  readonly kinds: readonly Kind[];
  /** The minor version that introduced the key. */
  readonly since?: number;
  /** Whether a string that results from interpolation is converted to the first kind. */
  readonly casts?: true;
  /** Whether the value is converted to a string, regardless of its type. */
  readonly printed?: true;
  readonly unsigned?: true;
  readonly duration?: true;
  readonly choices?: readonly string[];
  readonly items?: Shape;
  readonly unique?: true;
  /** The first minor version in which a list item may be a mapping. */
  readonly mappingSince?: number;
  readonly keys?: Readonly<Record<string, Shape>>;
  readonly required?: readonly string[];
  /** The schema for the values of a mapping with user-defined keys. The keys must match `names`. */
  readonly values?: Shape;
  readonly names?: RegExp;
  /**
   * How unknown keys are treated. By default they are rejected. `extensions` permits `x-` keys,
   * `ignored` reports unknown keys as ignored, and `free` permits any key.
   */
  readonly others?: "extensions" | "ignored" | "free";
}

const string: Shape = { kinds: ["string"] };
const boolean: Shape = { kinds: ["boolean"] };
const flag: Shape = { ...boolean, casts: true };
const integer: Shape = { kinds: ["integer"], casts: true };
const count: Shape = { ...integer, unsigned: true };
const duration: Shape = { ...string, duration: true };

const since = (minor: number, shape: Shape): Shape => ({ ...shape, since: minor });
const list = (items: Shape): Shape => ({ kinds: ["list"], items });
const set = (items: Shape): Shape => ({ ...list(items), unique: true });
const record = (keys: Record<string, Shape>, overrides: Partial<Shape> = {}): Shape => ({
  kinds: ["mapping"],
  keys,
  ...overrides,
});
const map = (values: Shape, names = /./s): Shape => ({ kinds: ["mapping"], values, names });
const named = (values: Shape): Shape => map(values, /^[a-zA-Z0-9._-]+$/);
const either = (first: Shape, second: Shape): Shape => ({
  ...first,
  ...second,
  kinds: [...first.kinds, ...second.kinds],
});
const nullable = (shape: Shape): Shape => either(shape, { kinds: ["null"] });

const stringified: Shape = { kinds: ["string", "number"], printed: true };
const strings = set(string);
const stringOrList = either(string, strings);
const command = either(string, list(string));
const listOrMap = either(map(nullable(stringified)), strings);
const external = either(flag, record({ name: string }));

const fileReferences = list(
  either(
    string,
    record(
      { source: string, target: string, uid: string, gid: string, mode: count },
      { others: "ignored" },
    ),
  ),
);

const updateConfig = record({
  parallelism: count,
  delay: duration,
  failure_action: string,
  monitor: duration,
  max_failure_ratio: { kinds: ["number"], casts: true },
  order: since(4, { ...string, choices: ["start-first", "stop-first"] }),
});

const genericResource = record({
  discrete_resource_spec: record({ kind: string, value: { kinds: ["number"] } }),
});

const deploy = record({
  mode: string,
  endpoint_mode: since(2, string),
  replicas: count,
  labels: listOrMap,
  update_config: updateConfig,
  rollback_config: since(7, updateConfig),
  resources: record({
    limits: record({ cpus: string, memory: string, pids: since(9, { kinds: ["integer"] }) }),
    reservations: record({
      cpus: string,
      memory: string,
      generic_resources: since(5, list(genericResource)),
    }),
  }),
  restart_policy: record({
    condition: string,
    delay: duration,
    max_attempts: count,
    window: duration,
  }),
  placement: record({
    constraints: list(string),
    preferences: since(3, list(record({ spread: string }))),
    max_replicas_per_node: since(8, count),
  }),
});

const mount = record(
  {
    type: string,
    source: string,
    target: string,
    read_only: flag,
    consistency: string,
    bind: record({ propagation: string }, { others: "ignored" }),
    volume: record({ nocopy: flag, subpath: string }, { others: "ignored" }),
    tmpfs: since(
      6,
      record({ size: { kinds: ["integer"], unsigned: true } }, { others: "ignored" }),
    ),
  },
  { required: ["type"], mappingSince: 2 },
);

const port = record(
  { mode: string, target: count, published: count, protocol: string },
  { mappingSince: 2 },
);

const attachment = record({
  aliases: strings,
  driver_opts: since(13, map(stringified)),
  ipv4_address: string,
  ipv6_address: string,
});

/** Keys of a service that are valid but have no effect in a swarm. */
export const unsupportedKeys: Readonly<Record<string, Shape>> = {
  build: either(string, record({}, { others: "free" })),
  cgroup_parent: string,
  cgroupns_mode: since(9, string),
  container_name: string,
  devices: strings,
  domainname: string,
  expose: set(stringified),
  external_links: strings,
  ipc: string,
  links: strings,
  mac_address: string,
  network_mode: string,
  pid: nullable(string),
  privileged: flag,
  security_opt: strings,
  shm_size: string,
  tmpfs: stringOrList,
  userns_mode: string,
};

const serviceKeys: Record<string, Shape> = {
  ...unsupportedKeys,
  cap_add: strings,
  cap_drop: strings,
  command,
  configs: since(3, fileReferences),
  credential_spec: since(3, record({ config: since(8, string), file: string, registry: string })),
  // The mapping form is an extension: the Docker CLI accepts only the list.
  depends_on: either(
    strings,
    named(nullable(record({ condition: string }, { others: "ignored" }))),
  ),
  deploy: nullable(deploy),
  dns: stringOrList,
  dns_search: stringOrList,
  entrypoint: command,
  env_file: stringOrList,
  environment: listOrMap,
  extra_hosts: listOrMap,
  healthcheck: record({
    disable: flag,
    interval: duration,
    retries: count,
    test: command,
    timeout: duration,
    start_period: since(4, duration),
    start_interval: since(12, duration),
  }),
  hostname: string,
  image: string,
  init: since(7, boolean),
  isolation: since(5, string),
  labels: listOrMap,
  logging: record({ driver: string, options: map(nullable(stringified)) }),
  networks: either(strings, named(nullable(attachment))),
  oom_score_adj: since(13, integer),
  ports: set(either({ kinds: ["number", "string"] }, port)),
  read_only: flag,
  restart: string,
  secrets: since(1, fileReferences),
  stdin_open: flag,
  stop_grace_period: duration,
  stop_signal: string,
  sysctls: listOrMap,
  tty: flag,
  ulimits: map(
    either(integer, record({ soft: integer, hard: integer }, { required: ["soft", "hard"] })),
  ),
  user: string,
  volumes: list(either(string, mount)),
  working_dir: string,
};

const extensible = (keys: Record<string, Shape>): Shape => record(keys, { others: "extensions" });

const network = extensible({
  name: since(5, string),
  driver: string,
  driver_opts: map(stringified),
  ipam: record({ driver: string, config: list(record({ subnet: string })) }),
  external,
  internal: flag,
  attachable: since(2, flag),
  labels: listOrMap,
});

const volume = extensible({
  name: since(4, string),
  driver: string,
  driver_opts: map(stringified),
  external,
  labels: listOrMap,
});

const configKeys: Record<string, Shape> = {
  name: since(5, string),
  file: string,
  external: { ...external, others: "ignored" },
  labels: listOrMap,
  template_driver: since(8, string),
};
const secretKeys = {
  ...configKeys,
  driver: since(8, string),
  driver_opts: since(8, map(stringified)),
};

export const newestMinorVersion = 13;

export const stackFileShape: Shape = extensible({
  version: string,
  services: named(extensible(serviceKeys)),
  networks: map(nullable(network)),
  volumes: named(nullable(volume)),
  secrets: since(1, named(extensible(secretKeys))),
  configs: since(3, named(extensible(configKeys))),
});
