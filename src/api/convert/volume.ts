/** Converts volumes to and from Docker's JSON. */
import type { Volume, VolumeSpec } from "../../model/volume.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { formatTime } from "./time.ts";

/**
 * Reads the body of `volume create`. Throws ShoalError("invalid") for a malformed body and
 * ShoalError("not-implemented") for a cluster volume.
 */
export function readVolumeSpec(body: unknown): {
  readonly driver: string;
  readonly spec: VolumeSpec;
} {
  const fields = GoJsonReader.root(body, "volume create", "CreateOptions");
  fields.rejectIfSet("ClusterVolumeSpec", "cluster volumes");
  const driver = fields.text("Driver");
  const spec = {
    name: fields.text("Name"),
    labels: fields.textMap("Labels"),
    options: fields.textMap("DriverOpts"),
  };
  fields.rejectUnknownFields();
  return { driver, spec };
}

/** Converts a volume to Docker's JSON. */
export function writeVolume(volume: Volume): object {
  const { name, labels, options, mountpoint, createdAt } = volume;
  return {
    CreatedAt: formatTime(createdAt).replace(/\.\d+/, ""),
    Driver: volume.driver ?? "local",
    Labels: Object.keys(labels).length === 0 ? null : labels,
    Mountpoint: mountpoint,
    Name: name,
    Options: Object.keys(options).length === 0 ? null : options,
    Scope: volume.scope ?? "local",
    ...(Object.keys(volume.status ?? {}).length > 0 && { Status: volume.status }),
  };
}
