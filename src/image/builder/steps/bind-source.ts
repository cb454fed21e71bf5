/** Provides the files of `RUN --mount=type=bind`. */

import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { packArchive, unpackStream } from "../../../io/native/archives.ts";
import { failure } from "../../../lib/errors.ts";
import type { RunMount } from "../../../specs/dockerfile/run-mount.ts";
import type { LayerBuilder } from "./layer-builder.ts";

const copyName = "source";

/** Returns the host path to mount, which exists until the step's roots are closed. */
export async function openBindSource(
  layerBuilder: LayerBuilder,
  mount: RunMount,
  isMapped: boolean,
): Promise<string> {
  const root = await layerBuilder.resolveRoot(mount.from, !mount.readOnly);
  const source = await resolveWithin(root, mount.source || "/");
  if (source === null) throw failure("invalid", `mount source ${mount.source} not found`);
  const isOverlay = mount.from !== null || !mount.readOnly;
  if (!isMapped || !isOverlay) return source;
  // Few kernels can map the IDs of an overlay, so the command gets a copy.
  const { native, run } = layerBuilder.context;
  const destination = layerBuilder.newStepPath("bind");
  await mkdir(destination);
  const part = { path: source.slice(root.length) || "/", name: copyName };
  const { archive } = await packArchive(native, "export", {
    layers: [root],
    upper: null,
    compression: "none",
    part,
  });
  const untilAborted = async function* () {
    for await (const chunk of archive) {
      run.signal.throwIfAborted();
      yield chunk;
    }
  };
  await unpackStream(
    native,
    { digest: null, diffId: null, devices: "make", destination, into: "/" },
    untilAborted(),
  );
  return join(destination, copyName);
}
