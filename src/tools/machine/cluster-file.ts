/** Parses the cluster file for `cluster create -f`. Errors include the line and the key. */
import { resolve } from "node:path";
import { failure } from "../../lib/errors.ts";
import type { Located } from "../../lib/located.ts";
import { parseSubnet } from "./address-pool.ts";
import { parseBehindList } from "./behind.ts";
import type { ClusterRequest, RoleSettings } from "./cluster.ts";
import { type Behind, checkMachineName, type MachineSize, parseSize } from "./record.ts";
import { defaultApiPort } from "./remote/host-files.ts";

/** The machines of one role. */
export interface GroupPlan {
  readonly count: number;
  /** Engine labels as `NAME=VALUE`, for constraints such as engine.labels.rack==a. */
  readonly labels: readonly string[];
  readonly size: MachineSize | null;
  /** The addresses of existing hosts. Empty if the driver creates the machines. */
  readonly hosts: readonly string[];
  /** What each machine is behind. Empty if all are connected directly. */
  readonly behind: readonly (Behind | null)[];
}
export interface ClusterPlan {
  readonly name: string;
  readonly driver: string;
  readonly subnet: string | null;
  readonly mesh: boolean;
  readonly imageArchives: readonly string[];
  readonly engineOptions: readonly string[];
  readonly engineEnvironment: readonly string[];
  readonly sshUser: string;
  readonly sshKey: string | null;
  readonly managers: GroupPlan;
  readonly workers: GroupPlan;
}

const drivers = ["netns", "qemu", "ssh"];
const groupCountMax = 99;

/** Validates the document. `file` is the file name for error messages. Throws `invalid`. */
export function readClusterPlan(document: Located, file: string): ClusterPlan {
  const reader = new ClusterFileReader(file);
  const rootEntries = reader.map(document, "the file", [
    ...["name", "driver", "subnet", "load", "engine-opt", "engine-env", "ssh-user", "ssh-key"],
    ...["mesh", "managers", "workers"],
  ]);
  const name = reader.text(rootEntries, "name");
  if (name === null) throw reader.error(document, "name", "is missing: the cluster needs a name");
  reader.withErrorLocation(rootEntries, "name", () => checkMachineName(name));
  const driver = reader.text(rootEntries, "driver") ?? "netns";
  if (!drivers.includes(driver)) {
    throw reader.error(
      rootEntries.get("driver"),
      "driver",
      `is ${driver}: the supported drivers are ${drivers.join(", ")}`,
    );
  }
  const subnet = reader.text(rootEntries, "subnet");
  if (subnet !== null) reader.withErrorLocation(rootEntries, "subnet", () => parseSubnet(subnet));
  const managers = readGroup(reader, rootEntries, "managers", 3, driver);
  if (managers.count < 1) {
    throw reader.error(rootEntries.get("managers"), "managers", "is 0: a cluster needs at least 1");
  }
  return {
    name,
    driver,
    subnet,
    mesh: reader.boolean(rootEntries, "mesh"),
    imageArchives: reader.list(rootEntries, "load"),
    engineOptions: reader.list(rootEntries, "engine-opt"),
    engineEnvironment: reader.list(rootEntries, "engine-env", /^[A-Za-z_]\w*=/, "NAME=VALUE"),
    sshUser: reader.text(rootEntries, "ssh-user") ?? "root",
    sshKey: reader.text(rootEntries, "ssh-key"),
    managers,
    workers: readGroup(reader, rootEntries, "workers", 0, driver),
  };
}

/** Converts a plan to a request. Relative paths are resolved against `directory`. */
export function toClusterRequest(plan: ClusterPlan, directory: string): ClusterRequest {
  const settings = (group: GroupPlan): RoleSettings => ({
    daemonArguments: group.labels.map((label) => `--label=${label}`),
    size: group.size,
    hosts: group.hosts.map((address) => ({
      address,
      user: plan.sshUser,
      sshPort: 22,
      keyFile: plan.sshKey === null ? null : resolve(directory, plan.sshKey),
      apiPort: defaultApiPort,
    })),
  });
  return {
    name: plan.name,
    driver: plan.driver,
    managers: plan.managers.count,
    workers: plan.workers.count,
    subnet: plan.subnet,
    mesh: plan.mesh,
    workersBehind: plan.workers.behind,
    images: plan.imageArchives.map((file) => resolve(directory, file)),
    daemonArguments: plan.engineOptions.map((option) => `--${option.replace(/^--/, "")}`),
    daemonEnvironment: plan.engineEnvironment,
    roles: { manager: settings(plan.managers), worker: settings(plan.workers) },
  };
}

/** Reads the machines of one role, which are specified as a count or as a mapping with details. */
function readGroup(
  reader: ClusterFileReader,
  rootEntries: ReadonlyMap<string, Located>,
  key: string,
  defaultCount: number,
  driver: string,
): GroupPlan {
  const entry = rootEntries.get(key);
  const defaults = { labels: [], size: null, hosts: [], behind: [] };
  if (entry === undefined) {
    if (driver === "ssh") return { ...defaults, count: 0 };
    return { ...defaults, count: defaultCount };
  }
  if (typeof entry.value === "number") {
    if (driver === "ssh")
      throw reader.error(entry, key, "needs hosts: the ssh driver does not create machines");
    return { ...defaults, count: reader.count(entry, key) };
  }
  if (!(entry.value instanceof Map)) {
    const actual =
      typeof entry.value === "string" ? `, not the string ${JSON.stringify(entry.value)}` : "";
    throw reader.error(entry, key, `must be a number without quotes or a mapping${actual}`);
  }
  const group = reader.map(entry, key, ["count", "labels", "memory", "cpus", "hosts", "behind"]);
  const qualifiedKey = (name: string): string => `${key}.${name}`;
  const hosts = reader.list(group, "hosts", /^[A-Za-z0-9][A-Za-z0-9.:-]*$/, "an address", key);
  const countEntry = group.get("count");
  if ((driver === "ssh") !== hosts.length > 0) {
    const reason =
      driver === "ssh"
        ? "is missing: the ssh driver does not create machines"
        : "requires the ssh driver";
    throw reader.error(group.get("hosts") ?? entry, qualifiedKey("hosts"), reason);
  }
  if (hosts.length > 0 && countEntry !== undefined) {
    throw reader.error(countEntry, qualifiedKey("count"), "cannot be combined with hosts");
  }
  const memory = group.get("memory");
  const cpus = group.get("cpus");
  const sizeEntry = memory ?? cpus;
  if (sizeEntry !== undefined && driver !== "qemu") {
    const name = qualifiedKey(memory === undefined ? "cpus" : "memory");
    throw reader.error(sizeEntry, name, "requires the qemu driver");
  }
  const size = (): MachineSize | null =>
    parseSize(
      reader.text(group, "memory", key),
      cpus === undefined ? null : reader.count(cpus, qualifiedKey("cpus")),
    );
  const behind = readBehind(reader, group, key, driver);
  const count =
    countEntry === undefined
      ? hosts.length || behind.length || 1
      : reader.count(countEntry, qualifiedKey("count"));
  return {
    count,
    behind: reader.withErrorLocation(group, "behind", () => parseBehindList(behind, count), key),
    labels: reader.list(group, "labels", /^[^=\s]+=/, "NAME=VALUE", key),
    size:
      sizeEntry === undefined
        ? null
        : reader.withErrorLocation(group, memory ? "memory" : "cpus", size, key),
    hosts,
  };
}

/** Reads the key `behind`, which is one value or a list. */
function readBehind(
  reader: ClusterFileReader,
  group: ReadonlyMap<string, Located>,
  key: string,
  driver: string,
): readonly string[] {
  const entry = group.get("behind");
  if (entry === undefined) return [];
  if (key === "managers") {
    const reason = "is not supported, because every node must reach the managers";
    throw reader.error(entry, `${key}.behind`, reason);
  }
  if (driver === "ssh") {
    throw reader.error(entry, `${key}.behind`, "requires the netns or qemu driver");
  }
  if (typeof entry.value === "string") return [entry.value];
  return reader.list(group, "behind", /./, "a string", key);
}

/** Reads typed values from the document, and reports invalid ones with their file and line. */
class ClusterFileReader {
  readonly #file: string;
  constructor(file: string) {
    this.#file = file;
  }

  error(node: Located | undefined, key: string, reason: string): Error {
    return failure("invalid", `${this.#file}:${node?.line ?? 1}: ${key} ${reason}`);
  }

  map(node: Located, name: string, validKeys: readonly string[]): ReadonlyMap<string, Located> {
    if (!(node.value instanceof Map)) {
      throw this.error(node, name, `must be a mapping: the valid keys are ${validKeys.join(", ")}`);
    }
    const entries = node.value as ReadonlyMap<string, Located>;
    for (const [key, value] of entries) {
      if (validKeys.includes(key)) continue;
      throw this.error(
        value,
        key,
        `is not a valid key: the valid keys are ${validKeys.join(", ")}`,
      );
    }
    return entries;
  }

  text(map: ReadonlyMap<string, Located>, key: string, group?: string): string | null {
    const node = map.get(key);
    if (node === undefined) return null;
    if (typeof node.value === "string" && node.value !== "") return node.value;
    throw this.error(node, qualifyKey(key, group), "must be a non-empty string");
  }

  boolean(map: ReadonlyMap<string, Located>, key: string): boolean {
    const node = map.get(key);
    if (node === undefined) return false;
    if (typeof node.value === "boolean") return node.value;
    throw this.error(node, key, "must be true or false");
  }

  count(node: Located, key: string): number {
    const { value } = node;
    if (
      typeof value === "number" &&
      Number.isSafeInteger(value) &&
      value >= 0 &&
      value <= groupCountMax
    ) {
      return value;
    }
    const actual = typeof value === "string" ? `, not the string ${JSON.stringify(value)}` : "";
    throw this.error(node, key, `must be a number from 0 to ${groupCountMax}${actual}`);
  }

  /**
   * Reads a list of strings that must match `pattern`. `description` describes the pattern in error
   * messages.
   */
  list(
    map: ReadonlyMap<string, Located>,
    key: string,
    pattern: RegExp = /./,
    description = "a string",
    group?: string,
  ): readonly string[] {
    const node = map.get(key);
    if (node === undefined) return [];
    if (!Array.isArray(node.value))
      throw this.error(node, qualifyKey(key, group), "must be a list");
    return (node.value as readonly Located[]).map((item) => {
      const isValid = typeof item.value === "string" && pattern.test(item.value);
      if (isValid) return item.value as string;
      throw this.error(item, qualifyKey(key, group), `must contain ${description} in each item`);
    });
  }

  /** Runs `work` and adds the file, line and key to any error that it throws. */
  withErrorLocation<T>(
    map: ReadonlyMap<string, Located>,
    key: string,
    work: () => T,
    group?: string,
  ): T {
    try {
      return work();
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      throw this.error(map.get(key), `${qualifyKey(key, group)}:`, reason);
    }
  }
}

function qualifyKey(key: string, group: string | undefined): string {
  return group === undefined ? key : `${group}.${key}`;
}
