/** Reduces the output of `docker inspect` to settings that can be compared one by one. */
import { parseByteSize } from "../../src/specs/values.ts";

/** The text of each setting that is not empty, by its name. */
export type Settings = Map<string, string>;

type Fields = Readonly<Record<string, unknown>>;
type Strings = Readonly<Record<string, string>>;

export interface Inspected {
  readonly Id: string;
  readonly Name: string;
  readonly Path: string;
  readonly Args: readonly string[];
  readonly Config: Fields & { readonly Env: readonly string[] | null; readonly Labels: Strings };
  readonly HostConfig: Fields & {
    readonly NetworkMode: string;
    readonly PortBindings: Readonly<
      Record<string, readonly { HostIp: string; HostPort: string }[]>
    > | null;
    readonly RestartPolicy: { readonly Name: string; readonly MaximumRetryCount: number };
    readonly Tmpfs?: Strings;
    readonly Mounts?: readonly {
      Target: string;
      TmpfsOptions?: { SizeBytes?: number; Mode?: number };
    }[];
  };
  readonly Mounts: readonly {
    Type: string;
    Name?: string;
    Source: string;
    Destination: string;
    RW: boolean;
    Propagation: string;
  }[];
  readonly NetworkSettings: {
    readonly Networks: Readonly<
      Record<string, { Aliases: string[] | null; Links: string[] | null }>
    >;
  };
}

/** The fields that other settings stand for, and those that describe the client's connection. */
const coveredFields = new Set([
  ...[
    "Env",
    "ExtraHosts",
    "SecurityOpt",
    "Labels",
    "Cmd",
    "Entrypoint",
    "Image",
    "Volumes",
    "AttachStdout",
    "AttachStderr",
  ],
  ...[
    "Binds",
    "Mounts",
    "Tmpfs",
    "VolumesFrom",
    "NetworkMode",
    "Links",
    "PortBindings",
    "RestartPolicy",
  ],
]);
const bookkeepingLabel = /^com\.docker\.(compose|swarm|stack)\./;

const sortSet = (values: readonly unknown[]) =>
  [...new Set(values.map((value) => JSON.stringify(value)))].sort().map((text) => JSON.parse(text));
const toCapabilities = (names: readonly string[]) =>
  sortSet(names.map((name) => name.toUpperCase().replace(/^CAP_/, "")));
const unless = (fallback: unknown) => (value: unknown) => (value === fallback ? null : value);

/** Gives each field one spelling for one meaning. */
const normalizers: Readonly<Record<string, (value: never) => unknown>> = {
  CapAdd: toCapabilities,
  CapDrop: toCapabilities,
  Ulimits: sortSet,
  Isolation: unless("default"),
  PidsLimit: unless(-1),
  StopTimeout: (seconds: number) => (seconds === 10 ? null : `${seconds}s`),
  LogConfig: ({ Type, Config }: { Type: string; Config: Strings }) => [
    Type,
    sortSet(Object.entries(Config)),
  ],
  Annotations: (annotations: Strings) => sortSet(Object.entries(annotations)),
  Sysctls: (sysctls: Strings) => sortSet(Object.entries(sysctls)),
  StorageOpt: ({ size = "" }: Strings) => parseByteSize(size),
  // A node remaps no users, so this mode is the default.
  UsernsMode: unless("host"),
  // Compose holds the number of CPUs with 32 bits.
  NanoCpus: (nanoCpus: number) => Math.round(nanoCpus / 1e3) * 1e3,
};

/** Returns the settings that do not depend on how the container is placed and connected. */
export function readContainer(container: Inspected): Settings {
  const { Config: config, HostConfig: host } = container;
  const settings: Settings = new Map([
    ["command", JSON.stringify([container.Path, ...container.Args])],
  ]);
  for (const [field, raw] of Object.entries({ ...config, ...host })) {
    if (coveredFields.has(field) || raw === null) continue;
    const value = field in normalizers ? normalizers[field]?.(raw as never) : raw;
    const text = JSON.stringify(value);
    if (value && !["[]", "{}"].includes(text)) settings.set(field, text);
  }
  // A privileged container has no seccomp filter, whether or not the option says so.
  const options = ((host["SecurityOpt"] ?? []) as readonly string[])
    .map((option) => option.replace(/^([\w-]+):/, "$1=").replace(/=true$/, ""))
    .filter((option) => !(host["Privileged"] && option === "seccomp=unconfined"));
  for (const option of options) settings.set(`security option ${option}`, "set");
  if (config["Hostname"] === container.Id.slice(0, 12)) settings.delete("Hostname");
  for (const entry of (host["ExtraHosts"] ?? []) as readonly string[]) {
    settings.set(`host ${entry}`, "listed");
  }
  for (const entry of config.Env ?? []) {
    const [name, value] = entry.split(/=(.*)/s);
    if (value !== undefined) settings.set(`variable ${name}`, value);
  }
  for (const [key, value] of Object.entries(config.Labels)) {
    if (!bookkeepingLabel.test(key)) settings.set(`label ${key}`, value);
  }
  return new Map([...settings, ...listMounts(container)]);
}

function listMounts({ Mounts: mounts, HostConfig: host }: Inspected): [string, string][] {
  const described = mounts.map(
    ({ Type, Name = "", Source, Destination, RW, Propagation }): [string, string] => {
      const { SizeBytes: size, Mode: mode } =
        host.Mounts?.find(({ Target }) => Target === Destination)?.TmpfsOptions ?? {};
      const options = [
        RW ? "rw" : "ro",
        size ? `size=${size}` : "",
        mode ? `mode=${mode.toString(8)}` : "",
      ];
      const source =
        { bind: Source, volume: /^[0-9a-f]{64}$/.test(Name) ? "(anonymous)" : Name }[Type] ?? "";
      const words = [Type, RW ? "rw" : "ro", Propagation.replace(/^r?private$/, ""), source];
      return [
        Destination,
        Type === "tmpfs" ? describeTmpfs(options) : words.filter(Boolean).join(" "),
      ];
    },
  );
  const temporary = Object.entries(host.Tmpfs ?? {}).map(([target, options]) => [
    target,
    describeTmpfs(options.split(",")),
  ]);
  return [...described, ...temporary].map(([target = "", text]) => [
    `mount ${target.replace(/(?<=.)\/$/, "")}`,
    text ?? "",
  ]);
}

function describeTmpfs(options: readonly string[]): string {
  const toBytes = (_match: string, count: string, unit: string) =>
    `size=${Number(count) * 1024 ** ("kmg".indexOf(unit.toLowerCase()) + 1)}`;
  const kept = options.filter(
    (option) => !["", "rw", "noexec", "nosuid", "nodev"].includes(option),
  );
  return [
    "tmpfs",
    ...kept.map((option) => option.replace(/^size=(\d+)([kmg])$/i, toBytes)).sort(),
  ].join(" ");
}
