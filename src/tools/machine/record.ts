/** The persistent record of a machine, stored in `machines/NAME/machine.json`. */
import { failure } from "../../lib/errors.ts";
import { diskMbMin, machineNameLengthMax, memoryMbMin } from "./limits.ts";

/** The version of the file format. A file with any other version is rejected. */
export const recordVersion = 1;

/**
 * The creation steps, in order. Progress is saved after each one, so that an interrupted create can
 * resume.
 */
export const createSteps = ["check", "resources", "start", "ready", "swarm"] as const;
export type CreateStep = (typeof createSteps)[number];
/** The progress message that is shown before each step. */
export const stepMessages: Readonly<Record<CreateStep, string>> = {
  check: "Running pre-create checks",
  resources: "Creating machine",
  start: "Starting machine",
  ready: "Waiting for the API",
  swarm: "Configuring swarm",
};

/** How a new machine enters a swarm. */
export type SwarmPlan =
  | { readonly kind: "init"; readonly mesh?: boolean }
  | { readonly kind: "join"; readonly token: string; readonly remote: string };

/** What can be between a machine and the others: one of two kinds of NAT, or a network without IPv4. */
export const behindKinds = ["nat", "random-nat", "ipv6-only"] as const;
export type Behind = (typeof behindKinds)[number];

export interface MachineRecord {
  readonly version: typeof recordVersion;
  readonly name: string;
  readonly driver: string;
  /** The creation time in RFC 3339 format. */
  readonly createdAt: string;
  /** The next creation step to run, or null if creation is complete. */
  readonly step: CreateStep | null;
  /** The error message if `step` failed, or null. */
  readonly error: string | null;
  /**
   * A number that is unique among the machines of a storage path. Interface names are derived from
   * it.
   */
  readonly index: number;
  /**
   * The machine's IPv4 address, which never changes. Behind NAT, it is assigned to the router. An
   * IPv6-only machine only derives its IPv6 address from it.
   */
  readonly address: string;
  /** If null or absent, the machine is connected directly and has both IPv4 and IPv6. */
  readonly behind?: Behind | null;
  /** The public address of the machine's router. If absent, it is `address`. */
  readonly publicAddress?: string;
  readonly prefixLength: number;
  readonly gateway: string;
  /** The name of the machine's cluster, or null for a standalone machine. */
  readonly cluster: string | null;
  readonly role: "manager" | "worker" | null;
  /** The pending swarm init or join, or null if there is none. */
  readonly swarm: SwarmPlan | null;
  /** Additional arguments for shoald. */
  readonly daemonArguments: readonly string[];
  /** Environment variables for shoald, as `NAME=VALUE`. */
  readonly daemonEnvironment: readonly string[];
  /** The machine's CPUs and memory. If null or absent, the driver's defaults apply. */
  readonly size?: MachineSize | null;
  /**
   * The disk size of a netns machine. If null or absent, its state is stored on the host's
   * filesystem.
   */
  readonly diskMb?: number | null;
  /** Whether a netns machine has a wall clock that the clock fault can shift. */
  readonly fakeClock?: boolean;
  /** The SSH access details of an existing host. Null or absent for all other machines. */
  readonly host?: HostAccess | null;
  /** Set for a virtual machine that boots a stock operating system; null or absent for all others. */
  readonly stock?: StockGuest | null;
}

export const stockSystems = ["debian-12", "debian-13", "debian-13-selinux"] as const;
export type StockSystem = (typeof stockSystems)[number];

export interface StockGuest {
  readonly system: StockSystem;
  /** User data for cloud-init. If it is null, cloud-init is disabled. */
  readonly userData: string | null;
  /** Whether `shoal machine` installs and manages Shoal on the guest. */
  readonly provision: boolean;
}

/** Returns whether `shoal machine` manages the machine's daemon and can reach its API. */
export function isProvisioned(machine: MachineRecord): boolean {
  return machine.stock?.provision ?? true;
}

export interface HostAccess {
  readonly user: string;
  readonly sshPort: number;
  /** The private key file, or null to use ssh's default keys. */
  readonly keyFile: string | null;
  readonly apiPort: number;
}

export interface MachineSize {
  readonly processors: number;
  readonly memoryMb: number;
}

/** The machine states, named as in docker-machine (libmachine/state). */
export type MachineState = "Running" | "Paused" | "Stopped" | "Error" | "Timeout";

/**
 * Throws `invalid` unless `name` uses only the characters that docker-machine allows and is short
 * enough for a hostname.
 */
export function checkMachineName(name: string): void {
  if (!/^[a-zA-Z0-9][a-zA-Z0-9\-.]*$/.test(name)) {
    throw failure(
      "invalid",
      `invalid machine name ${JSON.stringify(name)}: names may contain only letters, digits, "-" and ".", and must start with a letter or digit`,
    );
  }
  if (name.length > machineNameLengthMax) {
    throw failure(
      "invalid",
      `invalid machine name ${JSON.stringify(name)}: it has ${name.length} characters, but a hostname allows at most ${machineNameLengthMax}`,
    );
  }
}

/** Returns the machine's engine labels as `NAME=VALUE`. */
export function getEngineLabels({ daemonArguments }: MachineRecord): readonly string[] {
  return daemonArguments.flatMap((argument) => /^--label=(.*)$/s.exec(argument)?.[1] ?? []);
}

/**
 * Parses a memory size such as `1g` or `768m` and a CPU count. Returns null if neither is
 * specified. Throws `invalid`.
 */
export function parseSize(memory: string | null, cpuCount: number | null): MachineSize | null {
  if (memory === null && cpuCount === null) return null;
  const [, number, unit] = /^(\d{1,7})([mg])b?$/i.exec(memory ?? "512m") ?? [];
  const memoryMb = Number(number) * (unit?.toLowerCase() === "g" ? 1024 : 1);
  if (!(memoryMb >= memoryMbMin)) {
    throw failure(
      "invalid",
      `memory ${memory}: use a size such as 1g or 768m; a kernel and shoald need at least ${memoryMbMin}m`,
    );
  }
  if (cpuCount !== null && (cpuCount < 1 || cpuCount > 64)) {
    throw failure("invalid", `${cpuCount} CPUs: use a number from 1 to 64`);
  }
  return { memoryMb, processors: cpuCount ?? 1 };
}

/** Throws `invalid` unless `text` names a stock operating system. */
export function parseStockSystem(text: string): StockSystem {
  const system = stockSystems.find((candidate) => candidate === text);
  if (system !== undefined) return system;
  throw failure("invalid", `--os ${text} is not supported: use ${stockSystems.join(" or ")}`);
}

/** Parses a disk size such as `2g` into megabytes. Throws `invalid`. */
export function parseDisk(text: string | null): number | null {
  if (text === null) return null;
  const [, number, unit] = /^(\d{1,7})([mg])b?$/i.exec(text) ?? [];
  const diskMb = Number(number) * (unit?.toLowerCase() === "g" ? 1024 : 1);
  if (diskMb >= diskMbMin) return diskMb;
  throw failure(
    "invalid",
    `disk ${text}: use a size such as 2g or 512m, with a minimum of ${diskMbMin}m`,
  );
}

/**
 * Parses a record from the contents of `file`. Throws `internal` with the file name if it is
 * invalid.
 */
export function parseRecord(text: string, file: string): MachineRecord {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw corruptRecordError(file, "it is not JSON", error);
  }
  if (typeof value !== "object" || value === null)
    throw corruptRecordError(file, "it is not an object");
  const record = value as Partial<Record<keyof MachineRecord, unknown>>;
  if (record.version !== recordVersion) {
    throw corruptRecordError(
      file,
      `its version is ${String(record.version)}, this program reads ${recordVersion}`,
    );
  }
  for (const key of ["name", "driver", "createdAt", "address", "gateway"] as const) {
    if (typeof record[key] !== "string")
      throw corruptRecordError(file, `field ${key} is not a string`);
  }
  for (const key of ["index", "prefixLength"] as const) {
    if (!Number.isSafeInteger(record[key]))
      throw corruptRecordError(file, `field ${key} is not a number`);
  }
  const step = record.step;
  if (step !== null && !createSteps.some((candidate) => candidate === step)) {
    throw corruptRecordError(file, `step ${JSON.stringify(step)} is not known`);
  }
  for (const key of ["daemonArguments", "daemonEnvironment"] as const) {
    const list = record[key];
    if (!Array.isArray(list) || list.some((entry) => typeof entry !== "string")) {
      throw corruptRecordError(file, `field ${key} is not a list of strings`);
    }
  }
  return value as MachineRecord;
}

function corruptRecordError(file: string, reason: string, cause?: unknown): Error {
  return failure(
    "internal",
    `reading ${file}: ${reason}; repair it, or remove the machine with "shoal machine rm -f"`,
    cause,
  );
}
