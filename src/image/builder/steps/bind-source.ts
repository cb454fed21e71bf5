/** Provides the files of `RUN --mount=type=bind`. */

import { mkdir, realpath } from "node:fs/promises";
import { join } from "node:path";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { packArchive, unpackStream } from "../../../io/native/archives.ts";
import { failure } from "../../../lib/errors.ts";
import type { Mount } from "../../../model/task.ts";
import type { RunMount } from "../../../specs/dockerfile/run-mount.ts";
import type { LayerBuilder } from "./layer-builder.ts";

const copyName = "source";

/** The source exists until the step's roots are closed. */
export async function openBindSource(
  layerBuilder: LayerBuilder,
  mount: RunMount,
  isMapped: boolean,
): Promise<Pick<Mount, "source" | "overlay">> {
  const layers = mount.from === null ? null : await layerBuilder.context.getLayers(mount.from);
  const root =
    layers === null
      ? await layerBuilder.resolveRoot(null, !mount.readOnly)
      : (await layerBuilder.mount(layers)).path;
  const source = await resolveWithin(root, mount.source || "/");
  if (source === null) throw failure("invalid", `mount source ${mount.source} not found`);
  const isOverlay = mount.from !== null || !mount.readOnly;
  if (!isMapped || !isOverlay) return { source };
  if (layers !== null && mount.readOnly) {
    // An empty top layer gives the root directory the mode that it has in the host's overlay.
    const top = layerBuilder.newStepPath("top");
    await mkdir(top, { mode: 0o755 });
    const overlay = { directory: await realpath(root), layers: [...layers, top] };
    return { source: await realpath(source), overlay };
  }
  // The core maps only read-only overlays, so the command gets a copy.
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
  return { source: join(destination, copyName) };
}
