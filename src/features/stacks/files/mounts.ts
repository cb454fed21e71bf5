/** Converts the volumes of a stack's service to mounts. */
import { failure } from "../../../lib/errors.ts";
import type { MountJson } from "../../../specs/engine-types.ts";
import { omitEmpty } from "../../../specs/service-values.ts";
import { externalName, type Stack } from "./stack.ts";
import { type Dict, YamlNode } from "./yaml-node.ts";

const propagations = new Set(["private", "rprivate", "shared", "rshared", "slave", "rslave"]);
/**
 * The known mount types. The last two are passed on so that the engine can reject them
 * explicitly.
 */
const mountTypes = ["volume", "bind", "tmpfs", "image", "npipe", "cluster"];

/** The key of the options of a mount in the short syntax. Only a Compose project reads them. */
export const shortOptions: unique symbol = Symbol("shortOptions");
/** The key of a bind mount's source as the file states it, before it is made absolute. */
export const writtenSource: unique symbol = Symbol("writtenSource");

/** Expands `[SOURCE:]TARGET[:OPTIONS]` to the long syntax. Throws `invalid`. */
export function expandVolume(volume: YamlNode): Dict {
  const text = volume.text();
  if (text === "") throw volume.invalid(": invalid empty volume spec");
  const fields: string[] = [];
  for (const field of text.length <= 2 ? [text] : text.split(":")) {
    // A single letter before a colon is a Windows drive.
    fields.push(/^\p{L}$/u.test(fields.at(-1) ?? "") ? `${fields.pop()}:${field}` : field);
  }
  if (fields.length > 3 || fields.includes("")) {
    const problem = fields.includes("") ? "empty section between colons" : "too many colons";
    throw volume.invalid(`: invalid spec: ${text}: ${problem}`);
  }
  const [source = "", target = "", optionText = ""] =
    fields.length === 1 ? ["", ...fields] : fields;
  const options = optionText.split(",");
  const propagation = options.findLast((option) => propagations.has(option));
  return {
    type: /^([./~]|\\\\|\p{L}:)/u.test(source) ? "bind" : "volume",
    source,
    target,
    read_only: options.lastIndexOf("ro") > options.lastIndexOf("rw"),
    ...(propagation !== undefined && { bind: { propagation } }),
    ...(options.includes("nocopy") && { volume: { nocopy: true } }),
    ...(optionText !== "" && { [shortOptions]: options }),
  };
}

/**
 * Converts a volume in the long syntax. Throws `invalid`. Only the schema of a Compose project keeps
 * `bind.create_host_path`, `bind.recursive`, `volume.labels` and `tmpfs.mode`.
 */
export function toMount(stack: Stack, volume: YamlNode): MountJson {
  const type = volume.child("type").text() || "volume";
  const source = volume.child("source").text();
  if (!mountTypes.includes(type)) {
    throw volume.invalid(`: volume type must be volume, bind, tmpfs or image, not ${type}`);
  }
  for (const optionsType of ["volume", "bind", "tmpfs", "image"]) {
    if (optionsType === type || !volume.child(optionsType).isSet) continue;
    throw volume.invalid(`: ${optionsType} options are incompatible with type ${type}`);
  }
  const common = omitEmpty({
    Type: type,
    Source: source,
    Target: volume.child("target").text(),
    ReadOnly: volume.child("read_only").boolean(),
    Consistency: volume.child("consistency").text(),
  });
  const options = volume.child(type);
  switch (type) {
    case "volume":
      if (source !== "") return { ...common, ...namedVolume(stack, volume, source) };
      // The Docker CLI drops the options of an anonymous volume, and Compose applies them.
      return options.child("labels").isSet
        ? { ...common, VolumeOptions: toVolumeOptions(options) }
        : common;
    case "bind":
      if (source === "") {
        throw volume.invalid(
          ': invalid mount config for type "bind": field Source must not be empty',
        );
      }
      return {
        ...common,
        Source: stack.path(source),
        ...omitEmpty({
          BindOptions: omitEmpty({
            Propagation: options.child("propagation").text(),
            CreateMountpoint: options.child("create_host_path").boolean(),
            NonRecursive: options.child("recursive").text() === "disabled",
            ReadOnlyNonRecursive: options.child("recursive").text() === "writable",
          }),
        }),
      };
    case "tmpfs":
      if (source !== "") throw volume.invalid(": invalid tmpfs source, source must be empty");
      return {
        ...common,
        ...omitEmpty({
          TmpfsOptions: omitEmpty({
            SizeBytes: options.child("size").bytes(),
            Mode: options.child("mode").numberOrNull() ?? 0,
          }),
        }),
      };
    case "image":
      if (source === "") throw volume.invalid(": invalid image source, source cannot be empty");
      return {
        ...common,
        ...omitEmpty({ ImageOptions: omitEmpty({ Subpath: options.child("subpath").text() }) }),
      };
    default:
      return common;
  }
}

function toVolumeOptions(options: YamlNode): NonNullable<MountJson["VolumeOptions"]> {
  return omitEmpty({
    NoCopy: options.child("nocopy").boolean(),
    Subpath: options.child("subpath").text(),
    Labels: options.child("labels").map(),
  });
}

function namedVolume(stack: Stack, volume: YamlNode, source: string): MountJson {
  if (!Object.hasOwn(stack.file.volumes, source)) {
    throw failure("invalid", `${volume.keyPath}: undefined volume ${JSON.stringify(source)}`);
  }
  const definition = new YamlNode(stack.file.volumes, "volumes").child(source);
  const options = toVolumeOptions(volume.child("volume"));
  const external = externalName(definition, source);
  if (external !== null) return { Source: external, VolumeOptions: options };
  const [driver, driverOptions] = [
    definition.child("driver").text(),
    definition.child("driver_opts"),
  ];
  return {
    Source: definition.child("name").text() || stack.scopedName(source),
    VolumeOptions: {
      ...options,
      Labels: stack.labels({ ...definition.child("labels").map(), ...options.Labels }),
      ...((driver !== "" || driverOptions.isSet) && {
        DriverConfig: omitEmpty({ Name: driver, Options: driverOptions.map() }),
      }),
    },
  };
}
