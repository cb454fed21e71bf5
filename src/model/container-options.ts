/**
 * The options of a task's container that a service spec has no field for. The label
 * `shoal.container` stores them as JSON, with Compose's keys.
 */
import { isCdiName, parseDeviceMapping } from "./device-mapping.ts";
import type { LabelParser } from "./label-parsers.ts";
import { isTmpfsOption } from "./tmpfs-options.ts";

/** @limit Containers: Entries of each list or mapping in the label `shoal.container`. */
export const containerOptionEntriesMax = 100;

export interface BlockRate {
  readonly path: string;
  readonly rate: number;
}
export interface BlockOptions {
  readonly weight?: number;
  readonly weight_device?: readonly { readonly path: string; readonly weight: number }[];
  readonly device_read_bps?: readonly BlockRate[];
  readonly device_write_bps?: readonly BlockRate[];
  readonly device_read_iops?: readonly BlockRate[];
  readonly device_write_iops?: readonly BlockRate[];
}
/** Sizes are in bytes, and times in microseconds. */
export interface ContainerOptions {
  readonly annotations?: Readonly<Record<string, string>>;
  readonly blkio_config?: BlockOptions;
  readonly cgroup?: "host" | "private";
  readonly cgroup_parent?: string;
  readonly cpu_period?: number;
  readonly cpu_quota?: number;
  readonly cpu_rt_period?: number;
  readonly cpu_rt_runtime?: number;
  readonly cpu_shares?: number;
  readonly cpuset?: string;
  readonly device_cgroup_rules?: readonly string[];
  readonly devices?: readonly string[];
  readonly domainname?: string;
  /** The image's entrypoint is not used. */
  readonly entrypoint?: readonly [];
  readonly ipc?: "host" | "none";
  readonly mem_reservation?: number;
  readonly oom_kill_disable?: true;
  readonly pid?: "host";
  readonly privileged?: true;
  /** The SELinux option of mounts, keyed by target. */
  readonly relabel?: Readonly<Record<string, "z" | "Z">>;
  readonly security_opt?: readonly string[];
  readonly shm_size?: number;
  /** Entries of the form `PATH[:OPTIONS]`. */
  readonly tmpfs?: readonly string[];
  readonly uts?: "host";
}

type Check = (value: unknown) => boolean;
type Shape = readonly [isValid: Check, expected: string];

const isMapping = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null && !Array.isArray(value);
const isText =
  (accepts: (text: string) => boolean): Check =>
  (value) =>
    typeof value === "string" && !/\p{Cc}/u.test(value) && accepts(value);
const matches = (pattern: RegExp) => isText((text) => pattern.test(text));
const isListOf =
  (isItem: Check): Check =>
  (value) =>
    Array.isArray(value) && value.every(isItem);
/** Accepts a mapping that has no other keys than these. */
const hasOnly =
  (checks: Readonly<Record<string, Check>>): Check =>
  (value) =>
    isMapping(value) &&
    Object.entries(value).every(([key, item]) => Object.hasOwn(checks, key) && checks[key]?.(item));

function integer(min: number, max: number = Number.MAX_SAFE_INTEGER): Shape {
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
  return [
    (value) => Number.isInteger(value) && Number(value) >= min && Number(value) <= max,
    `an integer ${range}`,
  ];
}
const oneOf = (...values: readonly unknown[]): Shape => [
  (value) => values.includes(value),
  values.map((value) => JSON.stringify(value)).join(" or "),
];

const [isWeight] = integer(10, 1000);
const isDeviceList = (key: string, isValue: Check) =>
  isListOf(
    (item) =>
      hasOnly({ path: matches(/^\//), [key]: isValue })(item) &&
      Object.keys(item as object).length === 2,
  );
const isRateList = isDeviceList("rate", integer(0)[0]);

const shapes: Readonly<Record<keyof ContainerOptions, Shape>> = {
  annotations: [
    (value) =>
      isMapping(value) &&
      Object.entries(value).every(([key, item]) => key !== "" && typeof item === "string"),
    "a mapping of names to strings",
  ],
  blkio_config: [
    hasOnly({
      weight: isWeight,
      weight_device: isDeviceList("weight", isWeight),
      device_read_bps: isRateList,
      device_write_bps: isRateList,
      device_read_iops: isRateList,
      device_write_iops: isRateList,
    }),
    "weights from 10 to 1000, and an absolute path with a weight or a rate for each device",
  ],
  cgroup: oneOf("host", "private"),
  cgroup_parent: [
    isText((text) => /[^/]/.test(text) && !/(^|\/)\.\.?(\/|$)/.test(text)),
    'the path of a cgroup, without "." and ".."',
  ],
  cpu_period: integer(1_000, 1_000_000),
  cpu_quota: integer(1_000),
  cpu_rt_period: integer(1),
  cpu_rt_runtime: integer(1),
  cpu_shares: integer(2, 262_144),
  cpuset: [matches(/^\d+(-\d+)?(,\d+(-\d+)?)*$/), 'a list of CPUs, such as "0-3" or "0,2"'],
  device_cgroup_rules: [
    isListOf(matches(/^[acb] (\d{1,9}|\*):(\d{1,9}|\*) [rwm]{1,3}$/)),
    'a list of rules, such as "c 188:* rmw"',
  ],
  devices: [
    isListOf(isText((text) => isCdiName(text) || parseDeviceMapping(text) !== null)),
    'a list of devices, such as "/dev/fuse", "/dev/sdb:/dev/xvda:r" or "vendor.com/class=name"',
  ],
  domainname: [matches(/^\S{1,64}$/), "a name of at most 64 characters, without spaces"],
  entrypoint: [isListOf(() => false), "an empty list"],
  ipc: oneOf("host", "none"),
  mem_reservation: integer(1),
  oom_kill_disable: oneOf(true),
  pid: oneOf("host"),
  privileged: oneOf(true),
  relabel: [
    (value) => isMapping(value) && Object.values(value).every(matches(/^[zZ]$/)),
    'a mapping of mount targets to "z" or "Z"',
  ],
  security_opt: [
    isListOf(
      matches(
        /^(apparmor=.+|no-new-privileges=false|seccomp=builtin|systempaths=unconfined|writable-cgroups=true)$/,
      ),
    ),
    "a list of apparmor=PROFILE, no-new-privileges=false, seccomp=builtin, systempaths=unconfined or writable-cgroups=true",
  ],
  shm_size: integer(1),
  tmpfs: [
    isListOf(
      isText((text) => {
        const { target, options } = splitTmpfs(text);
        return /^\/+[^/]/.test(target) && options.every(isTmpfsOption);
      }),
    ),
    'a list of absolute paths with options of tmpfs, such as "/run:size=64m,uid=1000"',
  ],
  uts: oneOf("host"),
};

export function splitTmpfs(text: string): { target: string; options: readonly string[] } {
  const [target = "", options = ""] = text.split(/:(.*)/s);
  return { target, options: options.split(",").filter((option) => option !== "") };
}

/** Returns a clause that says why the value is invalid for the option, or null. */
export function findOptionProblem(key: keyof ContainerOptions, value: unknown): string | null {
  const [isValid, expected] = shapes[key];
  if (!isValid(value)) return `must be ${expected}`;
  const count = Math.max(
    ...[value, ...(key === "blkio_config" ? Object.values(value as object) : [])].map(countEntries),
  );
  return count > containerOptionEntriesMax
    ? `has ${count} entries, and the limit is ${containerOptionEntriesMax}`
    : null;
}

function countEntries(value: unknown): number {
  return typeof value === "object" && value !== null ? Object.keys(value).length : 0;
}

export const containerOptions: LabelParser<ContainerOptions> = {
  expected: 'a JSON object with keys of Compose, such as {"shm_size":268435456}',
  parse(text) {
    const options = readOptions(text);
    return typeof options === "string" ? undefined : options;
  },
  explain(text) {
    const options = readOptions(text);
    return typeof options === "string" ? options : undefined;
  },
};

/** Returns the text of the label. Keys are sorted, so equal options give equal text. */
export function formatContainerOptions(options: ContainerOptions): string {
  return JSON.stringify(options, (_key, value: unknown) =>
    isMapping(value)
      ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
      : value,
  );
}

/** Returns the options, or a clause that says why they are invalid. */
function readOptions(text: string): ContainerOptions | string {
  let options: unknown;
  try {
    options = JSON.parse(text);
  } catch {
    return "it is not valid JSON";
  }
  if (!isMapping(options)) return "it is not an object";
  for (const [key, value] of Object.entries(options)) {
    if (!Object.hasOwn(shapes, key)) {
      return `it has a key other than ${Object.keys(shapes).join(", ")}`;
    }
    const problem = findOptionProblem(key as keyof ContainerOptions, value);
    if (problem !== null) return `${key} ${problem}`;
  }
  return options;
}
