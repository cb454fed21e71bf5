/** Volumes of a stack's service as mounts. */
import { failure } from "../../lib/errors.ts";
import type { MountJson } from "../engine-types.ts";
import { compact } from "../service-values.ts";
import { isDict, Part } from "./part.ts";
import { externalName, type Stack } from "./stack.ts";

const propagations = new Set(["private", "rprivate", "shared", "rshared", "slave", "rslave"]);

export function mountOf(stack: Stack, volume: Part): MountJson {
  const { type, source, ...rest } = isDict(volume.value) ? longForm(volume) : shortForm(volume);
  const common = { Type: type, Target: rest.target, ...(rest.readOnly && { ReadOnly: true }) };
  switch (type) {
    case "volume":
      return { ...common, ...volumeOptions(stack, volume, source, rest) };
    case "bind": {
      if (source === "") throw volume.wrong(": invalid bind source, source cannot be empty");
      return {
        ...common,
        Source: stack.path(source),
        ...(rest.propagation !== "" && { BindOptions: { Propagation: rest.propagation } }),
      };
    }
    case "tmpfs":
      if (source !== "") throw volume.wrong(": invalid tmpfs source, source must be empty");
      return { ...common, ...(rest.size > 0 && { TmpfsOptions: { SizeBytes: rest.size } }) };
    default:
      throw volume.wrong(`: volume type must be volume, bind or tmpfs, not ${type}`);
  }
}

interface Volume {
  readonly type: string;
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
  readonly propagation: string;
  readonly noCopy: boolean;
  readonly subpath: string;
  /** Bytes; of tmpfs only. */
  readonly size: number;
}

function longForm(volume: Part): Volume {
  return {
    type: volume.at("type").text() || "volume",
    source: volume.at("source").text(),
    target: volume.at("target").text(),
    readOnly: volume.at("read_only").flag(),
    propagation: volume.at("bind").at("propagation").text(),
    noCopy: volume.at("volume").at("nocopy").flag(),
    subpath: volume.at("volume").at("subpath").text(),
    size: volume.at("tmpfs").at("size").bytes(),
  };
}

/** `[SOURCE:]TARGET[:OPTIONS]`. */
function shortForm(volume: Part): Volume {
  const fields = volume.text().split(":");
  if (fields.length > 3 || fields.includes("")) {
    throw volume.wrong(`: invalid spec: ${volume.text()}`);
  }
  const [source = "", target = ""] = fields.length === 1 ? ["", ...fields] : fields;
  const options = (fields[2] ?? "").split(",");
  return {
    type: /^[./~]/.test(source) ? "bind" : "volume",
    source,
    target,
    readOnly: options.includes("ro"),
    propagation: options.find((option) => propagations.has(option)) ?? "",
    noCopy: options.includes("nocopy"),
    subpath: "",
    size: 0,
  };
}

function volumeOptions(
  stack: Stack,
  volume: Part,
  source: string,
  { noCopy, subpath }: Pick<Volume, "noCopy" | "subpath">,
): MountJson {
  // An anonymous one.
  if (source === "") return {};
  const volumes = new Part(stack.file.volumes, "volumes");
  if (!Object.hasOwn(stack.file.volumes, source)) {
    throw failure("invalid", `${volume.where}: undefined volume ${JSON.stringify(source)}`);
  }
  const defined = volumes.at(source);
  const options = compact({ NoCopy: noCopy, Subpath: subpath });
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
