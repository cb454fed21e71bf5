/**
 * Parses the mounts of a standalone container from `Binds`, `Mounts`, `Tmpfs` and `Volumes`. See
 * volume/mounts in moby.
 */

import { posix } from "node:path";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { mountsMax, requireAtMost } from "../../model/spec-limits.ts";
import type { Mount, VolumeOptions } from "../../model/task.ts";
import { mergeTmpfsOptions } from "../../model/tmpfs-options.ts";
import { validateVolume, volumeSpecForMount } from "../../model/volume.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { propagations, readMount } from "./mount.ts";
import { throwFirstFailure } from "./refusals.ts";

type OptionKind = "access" | "label" | "propagation" | "copy" | "consistency";
type Modes = Readonly<Partial<Record<OptionKind, string>>>;
/** The bind options, grouped by kind. A bind may have at most one option of each kind. */
const modes: Readonly<Record<OptionKind, readonly string[]>> = {
  access: ["rw", "ro"],
  label: ["z", "Z"],
  propagation: propagations,
  copy: ["nocopy"],
  consistency: ["consistent", "cached", "delegated"],
};

const knownTypes = ["bind", "volume", "tmpfs", "image", "npipe", "cluster"];
/**
 * Returns all mounts of a request. Throws ShoalError("invalid") with Docker's message if a mount is
 * invalid or two mounts have the same target.
 */
export function readContainerMounts(
  config: GoJsonReader,
  hostConfig: GoJsonReader,
  volumeDriver: string,
): readonly Mount[] {
  const lists = [
    hostConfig.strings("Binds"),
    hostConfig.objects("Mounts", () => null),
    Object.keys(hostConfig.textMap("Tmpfs")),
    config.keys("Volumes"),
  ];
  requireAtMost(
    mountsMax,
    "mounts",
    lists.reduce((sum, { length }) => sum + length, 0),
  );
  const mounts = [
    ...hostConfig.strings("Binds").map((bind) => readBind(bind, volumeDriver)),
    ...hostConfig.objects("Mounts", readContainerMount),
    ...Object.entries(hostConfig.textMap("Tmpfs")).map(([target, text]) => readTmpfs(target, text)),
  ];
  const usedTargets = new Set<string>();
  for (const mount of mounts) {
    const { target } = mount;
    if (usedTargets.has(target)) throw failure("invalid", `Duplicate mount point: ${target}`);
    usedTargets.add(target);
    validateVolumeMount(mount);
  }
  const volumes = config
    .keys("Volumes")
    .map((path) => readAnonymousVolume(path, volumeDriver))
    .filter(({ target }) => !usedTargets.has(target));
  return [...mounts, ...volumes];
}

/** As in dockerd, a key of `Volumes` is only a path, even if it looks like `/data:rw`. */
function readAnonymousVolume(path: string, volumeDriver: string): Mount {
  try {
    const volume = volumeOptions({}, volumeDriver);
    const written = { field: "Volumes", target: path } as const;
    const target = path === "" ? path : posix.resolve("/", path);
    return validateMount({ ...mountDefaults, kind: "volume", target, volume, written });
  } catch (error) {
    throw failure("invalid", `invalid volume specification: '${path}': ${errorMessage(error)}`);
  }
}

/** Parses `[SOURCE:]TARGET[:OPTIONS]`. */
function readBind(bind: string, volumeDriver: string): Mount {
  const invalidSpec = (reason: string) =>
    failure(
      "invalid",
      `invalid volume specification: '${bind}'${reason === "" ? "" : `: ${reason}`}`,
    );
  const parts = bind.split(":");
  const [first = "", second, text = ""] = parts;
  // `TARGET:MODE` is invalid, because a mode requires a source.
  const isModeOnly = parts.length === 2 && parseModes(second ?? "") !== null;
  if (first === "" || parts.length > 3 || isModeOnly) throw invalidSpec("");
  const bindOptions = parseModes(text);
  if (bindOptions === null) throw failure("invalid", `invalid mode: ${text}`);
  const source = second === undefined ? null : first;
  const isBind = source?.startsWith("/") ?? false;
  const mount: Mount = {
    ...mountDefaults,
    kind: isBind ? "bind" : "volume",
    source: isBind && source !== null ? posix.resolve(source) : source,
    target: second ?? first,
    readOnly: bindOptions.access === "ro",
    propagation: bindOptions.propagation ?? null,
    createSource: isBind,
    ...(bindOptions.label && { relabel: bindOptions.label === "Z" ? "Z" : "z" }),
    volume: isBind ? null : volumeOptions(bindOptions, volumeDriver),
  };
  try {
    throwFirstFailure([
      [
        isBind && bindOptions.copy !== undefined,
        'invalid mount config for type "bind": field VolumeOptions must not be specified',
      ],
      [
        !isBind && bindOptions.propagation !== undefined,
        'invalid mount config for type "volume": field BindOptions must not be specified',
      ],
    ]);
    return validateMount(mount);
  } catch (error) {
    throw invalidSpec(errorMessage(error));
  }
}

/** Returns the original option string of each bind, keyed by mount target. */
export function bindModes(binds: readonly string[]): ReadonlyMap<string, string> {
  return new Map(
    binds.map((bind) => {
      const [first = "", second, mode = ""] = bind.split(":");
      return [posix.resolve(second ?? first), mode];
    }),
  );
}

/** Returns whether the mount came from `--tmpfs`, which specifies its options as a string. */
export function isTmpfsOption(
  { host }: Container,
  { written, sizeBytes, mode, tmpfsOptions }: Mount,
): boolean {
  if (host === undefined || written !== undefined) return written?.field === "Tmpfs";
  // Earlier releases did not record the field.
  return tmpfsOptions !== undefined && sizeBytes === null && mode === null;
}

/** Parses the options of a bind. Returns null if an option is unknown or conflicts with another. */
function parseModes(text: string): Modes | null {
  const bindOptions: Partial<Record<OptionKind, string>> = {};
  for (const word of text === "" ? [] : text.split(",")) {
    const kind = (Object.keys(modes) as OptionKind[]).find((candidate) =>
      modes[candidate].includes(word),
    );
    if (kind === undefined || bindOptions[kind] !== undefined) return null;
    bindOptions[kind] = word;
  }
  return bindOptions;
}

function volumeOptions({ copy }: Modes, driver: string): VolumeOptions | null {
  if (copy === undefined && driver === "") return null;
  return {
    noCopy: copy !== undefined,
    subpath: "",
    labels: {},
    driver: driver === "" ? null : { name: driver, options: {} },
  };
}

function readContainerMount(fields: GoJsonReader): Mount {
  const type = fields.text("Type");
  if (!knownTypes.includes(type)) throw invalidMountError(type, "mount type unknown");
  const [target, consistency] = [fields.text("Target"), fields.text("Consistency")];
  const forcesRecursive = fields.object("BindOptions")?.flag("ReadOnlyForceRecursive");
  const hasOptions = fields.has(`${type}Options`);
  return {
    ...validateMount(readMount(fields)),
    written: {
      field: "Mounts",
      target,
      consistency,
      ...(forcesRecursive && { forcesRecursive }),
      ...(hasOptions && { hasOptions }),
    },
  };
}

function readTmpfs(target: string, text: string): Mount {
  const options = text === "" ? [] : text.split(",");
  mergeTmpfsOptions(options);
  validateTarget(target);
  return {
    ...mountDefaults,
    kind: "tmpfs",
    target: posix.resolve(target),
    tmpfsOptions: options,
    written: { field: "Tmpfs", target },
  };
}

/** Validates a mount and normalizes its target path. */
function validateMount(mount: Mount): Mount {
  const { kind, source, target, volume } = mount;
  const subpath = volume?.subpath ?? "";
  try {
    throwFirstFailure([[target === "", "field Target must not be empty"]]);
    validateTarget(target);
    throwFirstFailure([
      [kind === "bind" && source === null, "field Source must not be empty"],
      [
        kind === "bind" && !source?.startsWith("/"),
        `invalid mount path: '${source}' mount path must be absolute`,
      ],
      [kind === "tmpfs" && source !== null, "field Source must not be specified"],
      [subpath !== "" && source === null, "must not set Subpath when using anonymous volumes"],
      [
        subpath.startsWith("/") || subpath.split("/").includes(".."),
        "subpath must be a relative path within the volume",
      ],
    ]);
  } catch (error) {
    throw invalidMountError(kind, errorMessage(error));
  }
  return { ...mount, target: posix.resolve(target) };
}

function validateVolumeMount({ kind, source, volume }: Mount): void {
  if (kind !== "volume") return;
  const { driver, spec } = volumeSpecForMount(source ?? "anonymous", volume);
  validateVolume(driver, spec);
}

function validateTarget(target: string): void {
  throwFirstFailure([
    [posix.normalize(target) === "/", "invalid specification: destination can't be '/'"],
    [!target.startsWith("/"), `invalid mount path: '${target}' mount path must be absolute`],
  ]);
}

function invalidMountError(type: string, reason: string): Error {
  return failure("invalid", `invalid mount config for type ${JSON.stringify(type)}: ${reason}`);
}

const mountDefaults: Omit<Mount, "kind" | "target"> = {
  source: null,
  readOnly: false,
  propagation: null,
  sizeBytes: null,
  mode: null,
  createSource: false,
  nonRecursive: false,
  volume: null,
};
