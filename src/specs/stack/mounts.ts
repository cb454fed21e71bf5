/** Converts the volumes of a stack's service to mounts. */
import { failure } from "../../lib/errors.ts";
import type { MountJson } from "../engine-types.ts";
import { compact } from "../service-values.ts";
import { type Dict, Part } from "./part.ts";
import { externalName, type Stack } from "./stack.ts";

const propagations = new Set(["private", "rprivate", "shared", "rshared", "slave", "rslave"]);
/** The engine refuses the last three by name. */
const types = ["volume", "bind", "tmpfs", "image", "npipe", "cluster"];

/** Returns `[SOURCE:]TARGET[:OPTIONS]` in the long syntax. Throws `invalid`. */
export function expandVolume(volume: Part): Dict {
  const text = volume.text();
  if (text === "") throw volume.wrong(": invalid empty volume spec");
  const fields: string[] = [];
  for (const field of text.length <= 2 ? [text] : text.split(":")) {
    // A single letter before a colon is a Windows drive.
    fields.push(/^\p{L}$/u.test(fields.at(-1) ?? "") ? `${fields.pop()}:${field}` : field);
  }
  if (fields.length > 3 || fields.includes("")) {
    const problem = fields.includes("") ? "empty section between colons" : "too many colons";
    throw volume.wrong(`: invalid spec: ${text}: ${problem}`);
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
export function mountOf(stack: Stack, volume: Part): MountJson {
  const type = volume.at("type").text() || "volume";
  const source = volume.at("source").text();
  if (!types.includes(type)) {
    throw volume.wrong(`: volume type must be volume, bind or tmpfs, not ${type}`);
  }
  for (const other of ["volume", "bind", "tmpfs"]) {
    if (other === type || !volume.at(other).isSet) continue;
    throw volume.wrong(`: ${other} options are incompatible with type ${type}`);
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
        throw volume.wrong(
          ': invalid mount config for type "bind": field Source must not be empty',
        );
      }
      return {
        ...common,
        Source: stack.path(source),
        ...compact({ BindOptions: compact({ Propagation: options.at("propagation").text() }) }),
      };
    case "tmpfs":
      if (source !== "") throw volume.wrong(": invalid tmpfs source, source must be empty");
      return {
        ...common,
        ...compact({ TmpfsOptions: compact({ SizeBytes: options.at("size").bytes() }) }),
      };
    default:
      return common;
  }
}

function namedVolume(stack: Stack, volume: Part, source: string): MountJson {
  if (!Object.hasOwn(stack.file.volumes, source)) {
    throw failure("invalid", `${volume.where}: undefined volume ${JSON.stringify(source)}`);
  }
  const defined = new Part(stack.file.volumes, "volumes").at(source);
  const options = compact({
    NoCopy: volume.at("volume").at("nocopy").flag(),
    Subpath: volume.at("volume").at("subpath").text(),
  });
  const external = externalName(defined, source);
  if (external !== null) return { Source: external, VolumeOptions: options };
  const [driver, driverOptions] = [defined.at("driver").text(), defined.at("driver_opts")];
  return {
    Source: defined.at("name").text() || stack.scoped(source),
    VolumeOptions: {
      ...options,
      Labels: stack.labels(defined.at("labels").map()),
      ...((driver !== "" || driverOptions.isSet) && {
        DriverConfig: compact({ Name: driver, Options: driverOptions.map() }),
      }),
    },
  };
}
