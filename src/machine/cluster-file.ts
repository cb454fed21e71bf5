/** `cluster create -f`: which machines a file describes. A wrong one is refused by line and key. */
import { resolve } from "node:path";
import { failure } from "../lib/errors.ts";
import type { Located } from "../lib/located.ts";
import { parseSubnet } from "./address-pool.ts";
import type { ClusterRequest, RoleSettings } from "./cluster.ts";
import { checkMachineName, type MachineSize, parseSize } from "./record.ts";
import { defaultApiPort } from "./remote/host-files.ts";

/** The machines of one role. */
export interface GroupPlan {
  readonly count: number;
  /** `NAME=VALUE` of their engines, for constraints like engine.labels.rack==a. */
  readonly labels: readonly string[];
  readonly size: MachineSize | null;
  /** Addresses of hosts that are there already; empty for machines that are made. */
  readonly hosts: readonly string[];
}
export interface ClusterPlan {
  readonly name: string;
  readonly driver: string;
  readonly subnet: string | null;
  readonly load: readonly string[];
  readonly engineOptions: readonly string[];
  readonly engineEnvironment: readonly string[];
  readonly sshUser: string;
  readonly sshKey: string | null;
  readonly managers: GroupPlan;
  readonly workers: GroupPlan;
}

const drivers = ["netns", "qemu", "ssh"];
const groupCountMax = 99;

/** `file` is what errors call it. Throws `invalid`. */
export function readClusterPlan(document: Located, file: string): ClusterPlan {
  const reader = new Reader(file);
  const top = reader.map(document, "the file", [
    ...["name", "driver", "subnet", "load", "engine-opt", "engine-env", "ssh-user", "ssh-key"],
    ...["managers", "workers"],
  ]);
  const name = reader.text(top, "name");
  if (name === null) throw reader.refusal(document, "name", "is missing: the cluster needs one");
  reader.check(top, "name", () => checkMachineName(name));
  const driver = reader.text(top, "driver") ?? "netns";
  if (!drivers.includes(driver)) {
    throw reader.refusal(
      top.get("driver"),
      "driver",
      `is ${driver}: known are ${drivers.join(", ")}`,
    );
  }
  const subnet = reader.text(top, "subnet");
  if (subnet !== null) reader.check(top, "subnet", () => parseSubnet(subnet));
  const managers = readGroup(reader, top, "managers", 3, driver);
  if (managers.count < 1) {
    throw reader.refusal(top.get("managers"), "managers", "is 0: a cluster needs at least 1");
  }
  return {
    name,
    driver,
    subnet,
    load: reader.list(top, "load"),
    engineOptions: reader.list(top, "engine-opt"),
    engineEnvironment: reader.list(top, "engine-env", /^[A-Za-z_]\w*=/, "NAME=VALUE"),
    sshUser: reader.text(top, "ssh-user") ?? "root",
    sshKey: reader.text(top, "ssh-key"),
    managers,
    workers: readGroup(reader, top, "workers", 0, driver),
  };
}

/** The request for these machines; paths count from `folder`. */
export function requestOf(plan: ClusterPlan, folder: string): ClusterRequest {
  const settings = (group: GroupPlan): RoleSettings => ({
    daemonArguments: group.labels.map((label) => `--label=${label}`),
    size: group.size,
    hosts: group.hosts.map((address) => ({
      address,
      user: plan.sshUser,
      sshPort: 22,
      keyFile: plan.sshKey === null ? null : resolve(folder, plan.sshKey),
      apiPort: defaultApiPort,
    })),
  });
  return {
    name: plan.name,
    driver: plan.driver,
    managers: plan.managers.count,
    workers: plan.workers.count,
    subnet: plan.subnet,
    images: plan.load.map((file) => resolve(folder, file)),
    daemonArguments: plan.engineOptions.map((option) => `--${option.replace(/^--/, "")}`),
    daemonEnvironment: plan.engineEnvironment,
    roles: { manager: settings(plan.managers), worker: settings(plan.workers) },
  };
}

/** A number, or a map with more about these machines. */
function readGroup(
  reader: Reader,
  top: ReadonlyMap<string, Located>,
  key: string,
  usual: number,
  driver: string,
): GroupPlan {
  const entry = top.get(key);
  const none = { labels: [], size: null, hosts: [] };
  if (entry === undefined) {
    if (driver === "ssh") return { ...none, count: 0 };
    return { ...none, count: usual };
  }
  if (typeof entry.value === "number") {
    if (driver === "ssh")
      throw reader.refusal(entry, key, "needs hosts: the ssh driver makes none");
    return { ...none, count: reader.count(entry, key) };
  }
  if (!(entry.value instanceof Map)) {
    const given =
      typeof entry.value === "string" ? `, not the string ${JSON.stringify(entry.value)}` : "";
    throw reader.refusal(entry, key, `must be a number without quotes or a mapping${given}`);
  }
  const group = reader.map(entry, key, ["count", "labels", "memory", "cpus", "hosts"]);
  const inGroup = (name: string): string => `${key}.${name}`;
  const hosts = reader.list(group, "hosts", /^[A-Za-z0-9][A-Za-z0-9.:-]*$/, "an address", key);
  const counted = group.get("count");
  if ((driver === "ssh") !== hosts.length > 0) {
    const why =
      driver === "ssh" ? "is missing: the ssh driver makes none" : "belongs to the ssh driver";
    throw reader.refusal(group.get("hosts") ?? entry, inGroup("hosts"), why);
  }
  if (hosts.length > 0 && counted !== undefined) {
    throw reader.refusal(counted, inGroup("count"), "is said by the number of hosts");
  }
  const memory = group.get("memory");
  const processors = group.get("cpus");
  const sized = memory ?? processors;
  if (sized !== undefined && driver !== "qemu") {
    const name = inGroup(memory === undefined ? "cpus" : "memory");
    throw reader.refusal(sized, name, "belongs to the qemu driver");
  }
  const size = (): MachineSize | null =>
    parseSize(
      reader.text(group, "memory", key),
      processors === undefined ? null : reader.count(processors, inGroup("cpus")),
    );
  return {
    count: counted === undefined ? hosts.length || 1 : reader.count(counted, inGroup("count")),
    labels: reader.list(group, "labels", /^[^=\s]+=/, "NAME=VALUE", key),
    size: sized === undefined ? null : reader.check(group, memory ? "memory" : "cpus", size, key),
    hosts,
  };
}

/** Takes values out of a file and refuses wrong ones with the place. */
class Reader {
  readonly #file: string;
  constructor(file: string) {
    this.#file = file;
  }

  refusal(at: Located | undefined, key: string, why: string): Error {
    return failure("invalid", `${this.#file}:${at?.line ?? 1}: ${key} ${why}`);
  }

  map(at: Located, name: string, known: readonly string[]): ReadonlyMap<string, Located> {
    if (!(at.value instanceof Map)) {
      throw this.refusal(at, name, `must have keys: known are ${known.join(", ")}`);
    }
    const entries = at.value as ReadonlyMap<string, Located>;
    for (const [key, value] of entries) {
      if (known.includes(key)) continue;
      throw this.refusal(value, key, `is not known: known are ${known.join(", ")}`);
    }
    return entries;
  }

  text(map: ReadonlyMap<string, Located>, key: string, group?: string): string | null {
    const at = map.get(key);
    if (at === undefined) return null;
    if (typeof at.value === "string" && at.value !== "") return at.value;
    throw this.refusal(at, inGroup(key, group), "must be a word");
  }

  count(at: Located, key: string): number {
    const { value } = at;
    if (
      typeof value === "number" &&
      Number.isSafeInteger(value) &&
      value >= 0 &&
      value <= groupCountMax
    ) {
      return value;
    }
    const given = typeof value === "string" ? `, not the string ${JSON.stringify(value)}` : "";
    throw this.refusal(at, key, `must be a number from 0 to ${groupCountMax}${given}`);
  }

  /** `form` is what each word must match, `shown` how errors say that. */
  list(
    map: ReadonlyMap<string, Located>,
    key: string,
    form: RegExp = /./,
    shown = "a word",
    group?: string,
  ): readonly string[] {
    const at = map.get(key);
    if (at === undefined) return [];
    if (!Array.isArray(at.value)) throw this.refusal(at, inGroup(key, group), "must be a list");
    return (at.value as readonly Located[]).map((item) => {
      const isRight = typeof item.value === "string" && form.test(item.value);
      if (isRight) return item.value as string;
      throw this.refusal(item, inGroup(key, group), `must have ${shown} in each line`);
    });
  }

  /** Runs a check of the value and gives its refusal the place. */
  check<T>(map: ReadonlyMap<string, Located>, key: string, work: () => T, group?: string): T {
    try {
      return work();
    } catch (error) {
      const why = error instanceof Error ? error.message : String(error);
      throw this.refusal(map.get(key), `${inGroup(key, group)}:`, why);
    }
  }
}

function inGroup(key: string, group: string | undefined): string {
  return group === undefined ? key : `${group}.${key}`;
}
