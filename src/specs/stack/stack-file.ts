/** Stack files (Compose version 3) as `docker stack deploy` reads them: variables replaced, several files as one, keys checked. */
import { failure } from "../../lib/errors.ts";
import { type Dict, isDict, Part } from "./part.ts";
import { type Environment, substitute } from "./substitute.ts";

const sections = ["services", "networks", "volumes", "secrets", "configs"] as const;
export type StackFile = { readonly [S in (typeof sections)[number]]: Dict };

const serviceKeys = new Set(
  (
    "cap_add cap_drop command configs credential_spec depends_on deploy dns dns_search entrypoint env_file environment " +
    "extra_hosts healthcheck hostname image init isolation labels logging networks oom_score_adj ports read_only restart " +
    "secrets stdin_open stop_grace_period stop_signal sysctls tmpfs tty ulimits user volumes working_dir"
  ).split(" "),
);
/** Keys of other programs, which do nothing in a swarm. */
const ignoredKeys: ReadonlySet<string> = new Set(
  (
    "build cgroup_parent cgroupns_mode container_name devices domainname expose external_links ipc links mac_address " +
    "network_mode pid privileged security_opt shm_size userns_mode"
  ).split(" "),
);
const forbiddenKeys: ReadonlyMap<string, string> = new Map([
  ["extends", "Support for `extends` is not implemented yet."],
  ["volume_driver", "Define a volume with its driver under the top-level `volumes`."],
  ["volumes_from", "Define a volume under the top-level `volumes`, and name it in each service."],
  ...["cpu_quota", "cpu_shares", "cpuset", "mem_limit", "memswap_limit"].map(
    (key): [string, string] => [key, "Set resource limits using deploy.resources"],
  ),
]);
const deployKeys = new Set(
  "endpoint_mode labels mode placement replicas resources restart_policy rollback_config update_config".split(
    " ",
  ),
);
/** Fields that may be written as a list of `key=value`, and are merged by key. */
const mappings = ["environment", "labels", "sysctls"];
/** Lists whose entries a later file replaces by this key. */
const listKeys: Readonly<Record<string, string>> = {
  configs: "source",
  secrets: "source",
  volumes: "target",
};
/** Lists that a later file replaces as a whole. */
const replacedLists = new Set(["command", "entrypoint", "test"]);

export interface ReadStack {
  readonly file: StackFile;
  /** Names of keys that do nothing here. */
  readonly ignored: readonly string[];
}

/** Reads what the YAML of one or more files says, later ones over earlier ones. */
export function readStack(documents: readonly unknown[], environment: Environment): ReadStack {
  const ignored = new Set<string>();
  const files = documents.map((document) => {
    if (!isDict(document)) throw failure("invalid", "top-level object must be a mapping");
    for (const key of Object.keys(document)) {
      const isKnown = ["version", ...sections].includes(key) || key.startsWith("x-");
      if (!isKnown) throw failure("invalid", `(root) Additional property ${key} is not allowed`);
    }
    return Object.fromEntries(
      sections.map((name) => {
        const section = substitute(document[name], environment, name);
        const part = new Part(section, name);
        const entries = part.entries();
        if (name !== "services") return [name, section ?? {}];
        return [
          name,
          Object.fromEntries(entries.map(([key, one]) => [key, readService(one, ignored)])),
        ];
      }),
    ) as unknown as StackFile;
  });
  const file = files.reduce((base, next) => merge(base, next) as StackFile);
  return { file, ignored: [...ignored].sort() };
}

/** Checks the keys of a service, and writes lists of `key=value` as mappings. */
function readService(service: Part, ignored: Set<string>): Dict {
  const forbidden = service.entries().filter(([key]) => forbiddenKeys.has(key));
  if (forbidden.length > 0) {
    const lines = forbidden.map(([key]) => `${key}: ${forbiddenKeys.get(key)}`).sort();
    throw failure(
      "invalid",
      `Compose file contains unsupported options:\n\n${lines.join("\n\n")}\n`,
    );
  }
  for (const [key] of service.entries()) if (ignoredKeys.has(key)) ignored.add(key);
  service.allow(new Set([...serviceKeys, ...ignoredKeys]));
  const deploy = service.at("deploy");
  deploy.allow(deployKeys);
  const networks = service.at("networks");
  return {
    ...(service.value as Dict),
    ...asMappings(service),
    ...(deploy.isSet && { deploy: { ...(deploy.value as Dict), ...asMappings(deploy) } }),
    ...(Array.isArray(networks.value) && {
      networks: Object.fromEntries(networks.texts().map((name) => [name, null])),
    }),
    ...Object.fromEntries(
      ["configs", "secrets"].flatMap((key) => {
        const list = service.at(key);
        const entries = list
          .list()
          .map(({ value }) => (typeof value === "string" ? { source: value } : value));
        return list.isSet ? [[key, entries]] : [];
      }),
    ),
  };
}

function asMappings(part: Part): Dict {
  return Object.fromEntries(
    mappings.flatMap((key) => {
      const field = part.at(key);
      if (!Array.isArray(field.value)) return [];
      const entries = field.texts().map((text): [string, string | null] => {
        const at = text.indexOf("=");
        return at < 0 ? [text, null] : [text.slice(0, at), text.slice(at + 1)];
      });
      return [[key, Object.fromEntries(entries)]];
    }),
  );
}

function merge(base: unknown, next: unknown, key = ""): unknown {
  if (next === undefined || next === null) return base;
  if (isDict(base) && isDict(next)) {
    const keys = new Set([...Object.keys(base), ...Object.keys(next)]);
    return Object.fromEntries([...keys].map((one) => [one, merge(base[one], next[one], one)]));
  }
  if (!Array.isArray(base) || !Array.isArray(next) || replacedLists.has(key)) return next;
  const identity = (entry: unknown): string => {
    const by = listKeys[key];
    if (by === undefined) return JSON.stringify(entry);
    if (isDict(entry)) return String(entry[by]);
    return by === "target" ? (String(entry).split(":")[1] ?? String(entry)) : String(entry);
  };
  const entries = new Map([...base, ...next].map((entry: unknown) => [identity(entry), entry]));
  return [...entries.values()];
}
