/** Converts the mounts of a task to and from Docker's JSON. */
import { failure } from "../../lib/errors.ts";
import type { Mount, VolumeOptions } from "../../model/task.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { omitEmpty } from "./omit-empty.ts";

export const propagations: readonly string[] = [
  "private",
  "rprivate",
  "shared",
  "rshared",
  "slave",
  "rslave",
];
const kinds = ["bind", "volume", "tmpfs", "image"] as const;

/** Reads `Mounts`. Rejects the unsupported types npipe and cluster. */
export function readMounts(fields: GoJsonReader): readonly Mount[] {
  return fields.objects("Mounts", readMount);
}

/** Converts a mount to Docker's JSON. */
export function writeMount(mount: Mount): object {
  const { volume } = mount;
  const fields = omitEmpty({
    Type: mount.kind,
    Source: mount.source,
    Target: mount.written?.target ?? mount.target,
    ReadOnly: mount.readOnly,
    Consistency: mount.written?.consistency,
    BindOptions: omitEmpty({
      Propagation: mount.propagation,
      NonRecursive: mount.nonRecursive,
      ReadOnlyNonRecursive: mount.writableBelow,
      ReadOnlyForceRecursive: mount.written?.forcesRecursive,
      CreateMountpoint: mount.createSource,
    }),
    VolumeOptions: volume && writeVolumeOptions(volume),
    ImageOptions: omitEmpty({ Subpath: mount.imageSubpath }),
    TmpfsOptions: omitEmpty({
      SizeBytes: mount.sizeBytes,
      Mode: mount.mode,
      Options: mount.tmpfsOptions?.map((option) => [option]),
    }),
  });
  // Options that were sent empty are returned empty.
  const name = `${mount.kind.charAt(0).toUpperCase()}${mount.kind.slice(1)}Options`;
  return volume || mount.written?.hasOptions ? { ...fields, [name]: fields[name] ?? {} } : fields;
}

/** Preserves an empty `DriverConfig` from the request, because the Docker CLI sends one. */
function writeVolumeOptions({ noCopy, labels, subpath, driver }: VolumeOptions): object {
  return {
    ...omitEmpty({ NoCopy: noCopy, Labels: labels, Subpath: subpath }),
    ...(driver && { DriverConfig: omitEmpty({ Name: driver.name, Options: driver.options }) }),
  };
}

export function readMount(mount: GoJsonReader): Mount {
  // Only a service's mount can lack a type. Docker takes it for a bind mount, which needs a path.
  const text =
    mount.text("Type").toLowerCase() || (mount.text("Source").startsWith("/") ? "bind" : "volume");
  const kind = kinds.find((candidate) => candidate === text);
  if (kind === undefined) {
    if (!["npipe", "cluster"].includes(text)) {
      throw failure("invalid", `invalid MountType: "${text}"`);
    }
    throw mount.unsupported(
      `mounts of type ${text} are not supported (bind, volume, tmpfs and image are)`,
    );
  }
  // Consistency applies to Docker Desktop on macOS. dockerd on Linux also ignores it.
  mount.ignore("Consistency");
  mount.rejectIfSet("ClusterOptions", "cluster volume options");
  const bind = mount.object("BindOptions");
  const volume = mount.object("VolumeOptions");
  const tmpfs = mount.object("TmpfsOptions");
  const image = mount.object("ImageOptions");
  const imageSubpath = image?.text("Subpath") ?? "";
  const optionsByType = { Bind: bind, Volume: volume, Tmpfs: tmpfs, Image: image };
  for (const [name, options] of Object.entries(optionsByType)) {
    if (options !== null && name.toLowerCase() !== kind)
      throw failure("invalid", `cannot mix ${name}Options with mount type ${kind}`);
  }
  const parsed: Mount = {
    kind,
    source: mount.textOrNull("Source"),
    target: mount.text("Target"),
    readOnly: mount.flag("ReadOnly"),
    propagation: bind === null ? null : readPropagation(bind),
    createSource: bind?.flag("CreateMountpoint") ?? false,
    nonRecursive: bind?.flag("NonRecursive") ?? false,
    ...(bind?.flag("ReadOnlyNonRecursive") && { writableBelow: true }),
    volume: volume === null ? null : readVolumeOptions(volume),
    sizeBytes: tmpfs?.numberOrNull("SizeBytes") ?? null,
    mode: tmpfs?.numberOrNull("Mode", "uint64") ?? null,
    ...(tmpfs?.has("Options") && { tmpfsOptions: readTmpfsOptions(tmpfs) }),
    ...(imageSubpath !== "" && { imageSubpath }),
  };
  image?.rejectUnknownFields();
  bind?.rejectUnknownFields();
  tmpfs?.rejectUnknownFields();
  mount.rejectUnknownFields();
  return parsed;
}

/** Reads the `Options` of a tmpfs. As in Docker, each entry must be `["exec"]` or `["noexec"]`. */
function readTmpfsOptions(tmpfs: GoJsonReader): readonly string[] {
  return tmpfs.stringLists("Options").map(([option = "", ...values]) => {
    if (values.length > 0 || !["exec", "noexec"].includes(option)) {
      throw failure("invalid", `invalid option: ${option}`);
    }
    return option;
  });
}

function readVolumeOptions(options: GoJsonReader): VolumeOptions {
  const driver = options.object("DriverConfig");
  const parsed: VolumeOptions = {
    noCopy: options.flag("NoCopy"),
    subpath: options.text("Subpath"),
    labels: options.textMap("Labels"),
    driver: driver && { name: driver.text("Name"), options: driver.textMap("Options") },
  };
  driver?.rejectUnknownFields();
  options.rejectUnknownFields();
  return parsed;
}

function readPropagation(bind: GoJsonReader): string | null {
  // This flag is redundant: a recursive read-only bind mount either succeeds completely or fails.
  bind.ignore("ReadOnlyForceRecursive");
  const propagation = bind.textOrNull("Propagation")?.toLowerCase() ?? null;
  if (propagation !== null && !propagations.includes(propagation)) {
    throw failure("invalid", `invalid MountPropagation: "${propagation}"`);
  }
  return propagation;
}
