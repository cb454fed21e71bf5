/** Converts the volumes of a stack's service to mounts. */
import { failure } from "../../lib/errors.ts";
import type { MountJson } from "../engine-types.ts";
import { compact } from "../service-values.ts";
import { externalName, type Stack } from "./stack.ts";
import { type Dict, YamlNode } from "./yaml-node.ts";

const propagations = new Set(["private", "rprivate", "shared", "rshared", "slave", "rslave"]);
/**
 * The known mount types. The last three are passed on so that the engine can reject them
 * explicitly.
 */
const types = ["volume", "bind", "tmpfs", "image", "npipe", "cluster"];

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
  };
}

/** Converts a volume in the long syntax. Throws `invalid`. */
export function toMount(stack: Stack, volume: YamlNode): MountJson {
  const type = volume.at("type").text() || "volume";
  const source = volume.at("source").text();
  if (!types.includes(type)) {
    throw volume.invalid(`: volume type must be volume, bind or tmpfs, not ${type}`);
  }
  for (const other of ["volume", "bind", "tmpfs"]) {
    if (other === type || !volume.at(other).isSet) continue;
    throw volume.invalid(`: ${other} options are incompatible with type ${type}`);
  }
  const common = compact({
    Type: type,
    Source: source,
    Target: volume.at("target").text(),
    ReadOnly: volume.at("read_only").flag(),
    Consistency: volume.at("consistency").text(),
  });
  const options = volume.at(type);
  switch (type) {
    case "volume":
      return source === "" ? common : { ...common, ...namedVolume(stack, volume, source) };
    case "bind":
      if (source === "") {
        throw volume.invalid(
          ': invalid mount config for type "bind": field Source must not be empty',
        );
      }
      return {
        ...common,
        Source: stack.path(source),
        ...compact({ BindOptions: compact({ Propagation: options.at("propagation").text() }) }),
      };
    case "tmpfs":
      if (source !== "") throw volume.invalid(": invalid tmpfs source, source must be empty");
      return {
        ...common,
        ...compact({ TmpfsOptions: compact({ SizeBytes: options.at("size").bytes() }) }),
      };
    default:
      return common;
  }
}

function namedVolume(stack: Stack, volume: YamlNode, source: string): MountJson {
  if (!Object.hasOwn(stack.file.volumes, source)) {
    throw failure("invalid", `${volume.keyPath}: undefined volume ${JSON.stringify(source)}`);
  }
  const definition = new YamlNode(stack.file.volumes, "volumes").at(source);
  const options = compact({
    NoCopy: volume.at("volume").at("nocopy").flag(),
    Subpath: volume.at("volume").at("subpath").text(),
  });
  const external = externalName(definition, source);
  if (external !== null) return { Source: external, VolumeOptions: options };
  const [driver, driverOptions] = [definition.at("driver").text(), definition.at("driver_opts")];
  return {
    Source: definition.at("name").text() || stack.scoped(source),
    VolumeOptions: {
      ...options,
      Labels: stack.labels(definition.at("labels").map()),
      ...((driver !== "" || driverOptions.isSet) && {
        DriverConfig: compact({ Name: driver, Options: driverOptions.map() }),
      }),
    },
  };
}
