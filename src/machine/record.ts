/** The saved record of a machine: `machines/NAME/machine.json`. */
import { failure } from "../lib/errors.ts";
import { diskMbMin, machineNameLengthMax, memoryMbMin } from "./limits.ts";

/** Of the file format; a file with another version is refused, never guessed at. */
export const recordVersion = 1;

/** Steps of create in their order; each is saved when it is done, so that create can go on where it stopped. */
export const createSteps = ["check", "resources", "start", "ready", "swarm"] as const;
export type CreateStep = (typeof createSteps)[number];
/** Words for users before each step. */
export const stepWords: Readonly<Record<CreateStep, string>> = {
  check: "Running pre-create checks",
  resources: "Creating machine",
  start: "Starting machine",
  ready: "Waiting for the API",
  swarm: "Configuring swarm",
};

/** The swarm settings of a machine at its creation. */
export type SwarmPlan =
  | { readonly kind: "init" }
  | { readonly kind: "join"; readonly token: string; readonly remote: string };

export interface MachineRecord {
  readonly version: typeof recordVersion;
  readonly name: string;
  readonly driver: string;
  /** RFC 3339. */
  readonly createdAt: string;
  /** The step of create that is to be done next; null when create is done. */
  readonly step: CreateStep | null;
  /** Why `step` failed; null when it did not. */
  readonly error: string | null;
  /** Smallest free number among the machines of one storage path; names of its interfaces come from it. */
  readonly index: number;
  /** Dotted IPv4, fixed for the machine's life. */
  readonly address: string;
  readonly prefixLength: number;
  readonly gateway: string;
  /** Name of the cluster that `cluster create` made it for; null when made alone. */
  readonly cluster: string | null;
  readonly role: "manager" | "worker" | null;
  /** Null when nothing is (or remains) to be done about a swarm. */
  readonly swarm: SwarmPlan | null;
  /** More arguments for shoald. */
  readonly daemonArguments: readonly string[];
  /** `NAME=VALUE` for shoald. */
  readonly daemonEnvironment: readonly string[];
  /** Of a machine with hardware of its own; null or absent for the driver's choice. */
  readonly size?: MachineSize | null;
  /** Size of a netns machine's own disk; null or absent: its state is on the box's. */
  readonly diskMb?: number | null;
  /** How ssh reaches a machine that was there before; null or absent for all others. */
  readonly host?: HostAccess | null;
  /** Set for a virtual machine that boots a stock operating system; null or absent for all others. */
  readonly stock?: StockGuest | null;
}

export const stockSystems = ["debian-12", "debian-13"] as const;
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
  /** Null for the keys that ssh finds by itself. */
  readonly keyFile: string | null;
  readonly apiPort: number;
}

export interface MachineSize {
  readonly processors: number;
  readonly memoryMb: number;
}

/** States of a machine, in docker-machine's words (libmachine/state). */
export type MachineState = "Running" | "Paused" | "Stopped" | "Error" | "Timeout";

/** Throws `invalid` unless `name` can be a machine: docker-machine's characters, and short enough for a host name. */
export function checkMachineName(name: string): void {
  if (!/^[a-zA-Z0-9][a-zA-Z0-9\-.]*$/.test(name)) {
    throw failure(
      "invalid",
      `invalid machine name ${JSON.stringify(name)}: names are letters, digits, "-" and ".", and start with a letter or digit`,
    );
  }
  if (name.length > machineNameLengthMax) {
    throw failure(
      "invalid",
      `invalid machine name ${JSON.stringify(name)}: ${name.length} characters, at most ${machineNameLengthMax} fit a host name`,
    );
  }
}

/** Labels of the machine's engine, as `NAME=VALUE`. */
export function labelsOf({ daemonArguments }: MachineRecord): readonly string[] {
  return daemonArguments.flatMap((word) => /^--label=(.*)$/s.exec(word)?.[1] ?? []);
}

/** Reads `1g` or `768m` and a number of processors; null when neither is said. Throws `invalid`. */
export function parseSize(memory: string | null, processors: number | null): MachineSize | null {
  if (memory === null && processors === null) return null;
  const [, number, unit] = /^(\d{1,7})([mg])b?$/i.exec(memory ?? "512m") ?? [];
  const memoryMb = Number(number) * (unit?.toLowerCase() === "g" ? 1024 : 1);
  if (!(memoryMb >= memoryMbMin)) {
    throw failure(
      "invalid",
      `memory ${memory}: say it as 1g or 768m, and at least ${memoryMbMin}m, which a kernel and shoald need`,
    );
  }
  if (processors !== null && (processors < 1 || processors > 64)) {
    throw failure("invalid", `${processors} processors: say 1 to 64`);
  }
  return { memoryMb, processors: processors ?? 1 };
}

/** Throws `invalid` unless `text` names a stock operating system. */
export function parseStockSystem(text: string): StockSystem {
  const system = stockSystems.find((known) => known === text);
  if (system !== undefined) return system;
  throw failure("invalid", `--os ${text} is not supported: use ${stockSystems.join(" or ")}`);
}

/** Reads the size of a disk, as `2g`. Throws `invalid`. */
export function parseDisk(text: string | null): number | null {
  if (text === null) return null;
  const [, number, unit] = /^(\d{1,7})([mg])b?$/i.exec(text) ?? [];
  const diskMb = Number(number) * (unit?.toLowerCase() === "g" ? 1024 : 1);
  if (diskMb >= diskMbMin) return diskMb;
  throw failure("invalid", `disk ${text}: say it as 2g or 512m, and at least ${diskMbMin}m`);
}

/** Reads a record from the text of `file`. Throws `internal` with the file's name when it is not one. */
export function parseRecord(text: string, file: string): MachineRecord {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw broken(file, "it is not JSON", error);
  }
  if (typeof value !== "object" || value === null) throw broken(file, "it is not an object");
  const record = value as Partial<Record<keyof MachineRecord, unknown>>;
  if (record.version !== recordVersion) {
    throw broken(
      file,
      `its version is ${String(record.version)}, this program reads ${recordVersion}`,
    );
  }
  for (const key of ["name", "driver", "createdAt", "address", "gateway"] as const) {
    if (typeof record[key] !== "string") throw broken(file, `field ${key} is not a string`);
  }
  for (const key of ["index", "prefixLength"] as const) {
    if (!Number.isSafeInteger(record[key])) throw broken(file, `field ${key} is not a number`);
  }
  const step = record.step;
  if (step !== null && !createSteps.some((known) => known === step)) {
    throw broken(file, `step ${JSON.stringify(step)} is not known`);
  }
  for (const key of ["daemonArguments", "daemonEnvironment"] as const) {
    const list = record[key];
    if (!Array.isArray(list) || list.some((entry) => typeof entry !== "string")) {
      throw broken(file, `field ${key} is not a list of strings`);
    }
  }
  return value as MachineRecord;
}

function broken(file: string, why: string, cause?: unknown): Error {
  return failure(
    "internal",
    `reading ${file}: ${why}; repair it, or remove the machine with "shoal machine rm -f"`,
    cause,
  );
}
