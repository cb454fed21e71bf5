/** The keys and value types of a stack file, for Compose file versions 3.0 to 3.13. */

import {
  boolean,
  castableBoolean,
  command,
  duration,
  either,
  essential,
  integer,
  list,
  listOrMap,
  map,
  mapByName,
  nullable,
  record,
  refused,
  type Schema,
  since,
  string,
  stringified,
  stringOrList,
  strings,
  uniqueList,
  unsignedInteger,
} from "./schema-types.ts";

export const placeholderService: { readonly image: string } = { image: "invalid" };
export const placeholderDefinition: { readonly external: true } = { external: true };

const external = either(castableBoolean, record({ name: string }));

const fileReferences = list(
  either(
    string,
    record(
      { source: string, target: string, uid: string, gid: string, mode: unsignedInteger },
      { others: "ignored" },
    ),
  ),
);

const updateConfig = record({
  parallelism: unsignedInteger,
  delay: duration,
  failure_action: string,
  monitor: duration,
  max_failure_ratio: { kinds: ["number"], castsInterpolated: true },
  order: since(4, { ...string, allowedValues: ["start-first", "stop-first"] }),
});

const genericResource = record({
  discrete_resource_spec: record({ kind: string, value: { kinds: ["number"] } }),
});

const deviceRequest = record(
  {
    capabilities: strings,
    count: { kinds: ["string", "integer"] },
    device_ids: uniqueList(stringified),
    driver: string,
    options: listOrMap,
  },
  { others: "extensions" },
);

const deploy = record({
  mode: string,
  endpoint_mode: since(2, string),
  replicas: unsignedInteger,
  labels: listOrMap,
  update_config: updateConfig,
  rollback_config: since(7, updateConfig),
  resources: record({
    limits: record({ cpus: string, memory: string, pids: since(9, { kinds: ["integer"] }) }),
    reservations: record({
      cpus: string,
      memory: string,
      generic_resources: since(5, list(genericResource)),
      devices: list(deviceRequest),
    }),
  }),
  restart_policy: record({
    condition: string,
    delay: duration,
    max_attempts: unsignedInteger,
    window: duration,
  }),
  placement: record({
    constraints: list(string),
    preferences: since(3, list(record({ spread: string }))),
    max_replicas_per_node: since(8, unsignedInteger),
  }),
});

const mount = record(
  {
    type: string,
    source: string,
    target: string,
    read_only: castableBoolean,
    consistency: string,
    bind: record({ propagation: string }, { others: "ignored" }),
    volume: record({ nocopy: castableBoolean, subpath: string }, { others: "ignored" }),
    image: record({ subpath: string }),
    tmpfs: since(
      6,
      record({ size: { kinds: ["integer"], unsigned: true } }, { others: "ignored" }),
    ),
  },
  { required: ["type"], mappingSince: 2 },
);

const port = record(
  { mode: string, target: unsignedInteger, published: unsignedInteger, protocol: string },
  { mappingSince: 2 },
);

const attachment = record({
  aliases: strings,
  driver_opts: since(13, map(stringified)),
  ipv4_address: string,
  ipv6_address: string,
});

const releaseStep = record(
  {
    command: nullable(command),
    environment: listOrMap,
    image: string,
    per_replica: castableBoolean,
    privileged: castableBoolean,
    user: string,
    working_dir: string,
  },
  { others: "extensions" },
);

/** Keys of a service that are valid but have no effect in a swarm. */
export const unsupportedKeys: Readonly<Record<string, Schema>> = {
  build: either(string, record({}, { others: "free" })),
  cgroup_parent: string,
  cgroupns_mode: since(9, string),
  container_name: string,
  devices: strings,
  domainname: string,
  expose: uniqueList(stringified),
  external_links: strings,
  ipc: string,
  links: strings,
  mac_address: string,
  network_mode: string,
  pid: nullable(string),
  privileged: castableBoolean,
  security_opt: strings,
  shm_size: string,
  tmpfs: stringOrList,
  userns_mode: string,
};

const resourceLimit = refused("Set resource limits using deploy.resources");

const refusedKeys: Readonly<Record<string, Schema>> = {
  cpu_quota: resourceLimit,
  cpu_shares: resourceLimit,
  cpuset: resourceLimit,
  mem_limit: resourceLimit,
  memswap_limit: resourceLimit,
  post_start: refused("Use `pre_start`, or run the command in the service's entrypoint."),
  pre_stop: refused("Run the command when the service receives its `stop_signal`."),
  volume_driver: refused("Define a volume with its driver under the top-level `volumes`."),
  volumes_from: refused(
    "Define a volume under the top-level `volumes`, and name it in each service.",
  ),
};

const serviceKeys: Record<string, Schema> = {
  ...unsupportedKeys,
  ...refusedKeys,
  cap_add: strings,
  cap_drop: strings,
  command,
  configs: since(3, fileReferences),
  credential_spec: since(3, record({ config: since(8, string), file: string, registry: string })),
  // The mapping form is an extension: the Docker CLI accepts only the list.
  depends_on: either(
    strings,
    mapByName(nullable(record({ condition: string }, { others: "ignored" }))),
  ),
  deploy: nullable(deploy),
  dns: stringOrList,
  dns_search: stringOrList,
  entrypoint: command,
  env_file: stringOrList,
  environment: listOrMap,
  extra_hosts: listOrMap,
  gpus: either({ ...string, allowedValues: ["all"] }, list(deviceRequest)),
  healthcheck: record({
    disable: castableBoolean,
    interval: duration,
    retries: unsignedInteger,
    test: command,
    timeout: duration,
    start_period: since(4, duration),
    start_interval: since(12, duration),
  }),
  hostname: string,
  image: { ...string, placeholder: placeholderService.image },
  init: since(7, boolean),
  isolation: since(5, string),
  labels: listOrMap,
  logging: record({ driver: string, options: map(nullable(stringified)) }),
  networks: either(strings, mapByName(nullable(attachment))),
  oom_score_adj: since(13, integer),
  ports: uniqueList(either({ kinds: ["number", "string"] }, port)),
  pre_start: list(releaseStep),
  read_only: castableBoolean,
  restart: string,
  runtime: string,
  secrets: since(1, fileReferences),
  stdin_open: castableBoolean,
  stop_grace_period: duration,
  storage_opt: record({ size: stringified }),
  stop_signal: string,
  sysctls: listOrMap,
  tty: castableBoolean,
  ulimits: map(
    either(integer, record({ soft: integer, hard: integer }, { required: ["soft", "hard"] })),
  ),
  user: string,
  volumes: list(either(string, mount)),
  working_dir: string,
};

const extensible = (keys: Record<string, Schema>): Schema => record(keys, { others: "extensions" });

const service = (keys: Record<string, Schema>): Schema => ({
  ...extensible(keys),
  placeholder: placeholderService,
});
const definition = (keys: Record<string, Schema>): Schema => ({
  ...extensible(keys),
  placeholder: placeholderDefinition,
});

const network = definition({
  name: since(5, string),
  driver: string,
  driver_opts: map(stringified),
  ipam: record({ driver: string, config: list(record({ subnet: string })) }),
  external,
  internal: castableBoolean,
  attachable: since(2, castableBoolean),
  labels: listOrMap,
});

const volume = definition({
  name: since(4, string),
  driver: string,
  driver_opts: map(stringified),
  external,
  labels: listOrMap,
});

const configKeys: Record<string, Schema> = {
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

export const stackFileSchema: Schema = extensible({
  version: string,
  services: essential(mapByName(service(serviceKeys))),
  networks: essential(map(nullable(network))),
  volumes: essential(mapByName(nullable(volume))),
  secrets: essential(since(1, mapByName(definition(secretKeys)))),
  configs: essential(since(3, mapByName(definition(configKeys)))),
});

const envFile = record({ path: string, required: castableBoolean }, { required: ["path"] });
const composePort: Schema = { ...port, others: "ignored" };
const dependency = record({ condition: string, required: castableBoolean }, { others: "ignored" });
const includedProject = record(
  { path: stringOrList, env_file: stringOrList, project_directory: string },
  { required: ["path"] },
);

/** The schema of a file that uses features of Docker Compose. */
export const composeFileSchema: Schema = extensible({
  ...stackFileSchema.keys,
  name: string,
  include: essential(list(either(string, includedProject))),
  services: essential(
    mapByName(
      service({
        ...serviceKeys,
        profiles: strings,
        extends: either(
          string,
          record({ service: string, file: string }, { required: ["service"] }),
        ),
        env_file: either(string, list(either(string, envFile))),
        depends_on: either(strings, mapByName(nullable(dependency))),
        ports: list(either({ kinds: ["number", "string"] }, composePort)),
      }),
    ),
  ),
});
