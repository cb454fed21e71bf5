/** Probes and removes this node's volumes on behalf of a manager. */
import { setTimeout as delay } from "node:timers/promises";
import type { Engine } from "../../../../engine/engine.ts";
import { failure } from "../../../../lib/errors.ts";
import type { VolumeProbe, VolumeRequest } from "../../../../wire/volumes.ts";
import type { VolumeHost } from "../volume-host.ts";

/** How long a removal waits for the containers of a service that has just been removed. */
const taskRemovalMsMax = 30_000;
const taskPollMs = 100;

export async function handleVolumeRequest(
  request: VolumeRequest,
  host: Pick<VolumeHost, "probe" | "images">,
  engine: Pick<Engine, "volumes" | "list">,
): Promise<VolumeProbe> {
  const { name } = request;
  if (request.operation !== "remove") {
    const missingImages = request.images?.filter((image) => host.images?.has(image) !== true);
    return { ...(await host.probe(name)), ...(missingImages && { missingImages }) };
  }
  const isMountedByTask = async () =>
    (await engine.list()).some(
      ({ host: hostConfig, mounts }) =>
        hostConfig === undefined &&
        mounts.some(({ kind, source }) => kind === "volume" && source === name),
    );
  const deadline = performance.now() + taskRemovalMsMax;
  while ((await isMountedByTask()) && performance.now() < deadline) await delay(taskPollMs);
  const probe = await host.probe(name);
  if (probe.result !== "none" && (probe.copyId ?? null) !== request.copyId) {
    throw failure("conflict", `remove ${name}: the volume was replaced meanwhile; try again`);
  }
  // Without a local volume, the engine would look for a plugin's volume of this name.
  if (engine.volumes.find(name) !== undefined) await engine.volumes.remove(name, true);
  return probe;
}
