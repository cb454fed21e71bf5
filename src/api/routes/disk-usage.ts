/** `GET /system/df`: the disk space that images, containers, volumes and the build cache use. */

import { failure } from "../../lib/errors.ts";
import { isBuildCache } from "../../model/image.ts";
import type { ApiContext, CallerContext } from "../context.ts";
import { isActive } from "../convert/container-state.ts";
import { writeImageSummary } from "../convert/image.ts";
import { omitEmpty } from "../convert/omit-empty.ts";
import { writeVolume } from "../convert/volume.ts";
import { sendJson } from "../reply.ts";
import { getQuery } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { clientVersion } from "../version.ts";
import { writeCachedStep } from "./build.ts";
import { nodeNetworkIds, summaryWithSizes } from "./containers.ts";

const objectTypes = ["build-cache", "container", "image", "volume"];

interface Item {
  readonly json: object;
  readonly isActive: boolean;
  readonly bytes: number;
  /** The bytes that removing the object frees if it is not active. */
  readonly ownBytes: number;
}

export function diskUsageRoutes(routes: RouteTable, context: ApiContext): void {
  routes.get(
    "/system/df",
    { action: "stats", resource: "system", role: "admin" },
    async (request, reply) => {
      const query = getQuery(request);
      const version = clientVersion(request.originalUrl);
      const types = query.all("type");
      for (const type of types) {
        if (!objectTypes.includes(type)) throw failure("invalid", `unknown object type: ${type}`);
      }
      const backend = getBackend(request);
      const measure = (type: string, list: (context: CallerContext) => Promise<readonly Item[]>) =>
        types.length === 0 || types.includes(type) ? list({ ...context, backend }) : null;
      const [images, containers, volumes, cache] = await Promise.all([
        measure("image", imageItems),
        measure("container", containerItems),
        measure("volume", volumeItems),
        measure("build-cache", cacheItems),
      ]);
      const layersBytes = images ? (await backend.system.diskUsage()).layersBytes : 0;
      const isVerbose = version.supports("1.52") && query.flag("verbose");
      return sendJson(reply, {
        // A client that sends `verbose` knows API 1.52 and does not read the older fields.
        ...(!isVerbose && {
          LayersSize: layersBytes,
          Images: toJsonList(images),
          Containers: toJsonList(containers),
          Volumes: toJsonList(volumes),
          BuildCache: toJsonList(cache),
        }),
        ...(version.supports("1.52") && {
          ...(images && { ImageUsage: writeTotals(images, isVerbose, layersBytes) }),
          ...(containers && { ContainerUsage: writeTotals(containers, isVerbose) }),
          ...(volumes && { VolumeUsage: writeTotals(volumes, isVerbose) }),
          ...(cache && { BuildCacheUsage: writeTotals(cache, isVerbose) }),
        }),
      });
    },
  );
}

function toJsonList(items: readonly Item[] | null): readonly object[] | null {
  return items?.map(({ json }) => json) ?? null;
}

/**
 * Pass `totalBytes` for objects that share data, because their total is less than the sum of their
 * sizes.
 */
function writeTotals(items: readonly Item[], isVerbose: boolean, totalBytes?: number): object {
  const unused = items.filter((item) => !item.isActive);
  return omitEmpty({
    ActiveCount: items.length - unused.length,
    TotalCount: items.length,
    Reclaimable: unused.reduce((sum, { ownBytes }) => sum + ownBytes, 0),
    TotalSize: totalBytes ?? items.reduce((sum, { bytes }) => sum + bytes, 0),
    Items: isVerbose ? toJsonList(items) : null,
  });
}

async function imageItems({ backend }: CallerContext): Promise<readonly Item[]> {
  const [images, usages] = await Promise.all([backend.images.list(), backend.images.usage()]);
  return images
    .filter((image) => !isBuildCache(image))
    .map((image) => {
      const { containers = 0, sharedBytes = 0 } = usages.get(image.id) ?? {};
      return {
        json: writeImageSummary(image, { containers, sharedBytes }),
        isActive: containers > 0,
        bytes: image.sizeBytes,
        ownBytes: image.sizeBytes - sharedBytes,
      };
    });
}

async function containerItems({ backend, clock }: CallerContext): Promise<readonly Item[]> {
  const now = clock.now();
  const ids = await nodeNetworkIds(backend);
  const items = (await backend.containers.list()).map(async (container) => {
    const summary = await summaryWithSizes(backend, container, now, ids);
    // Clients have no column for logs, so they count as part of the container's size.
    const logBytes = await backend.containers.files.logBytes(container);
    const bytes = ("SizeRw" in summary ? Number(summary.SizeRw) : 0) + logBytes;
    const json = logBytes === 0 ? summary : { ...summary, SizeRw: bytes };
    return { json, isActive: isActive(container), bytes, ownBytes: bytes };
  });
  return await Promise.all(items);
}

async function volumeItems({ backend }: CallerContext): Promise<readonly Item[]> {
  const [volumes, containers] = await Promise.all([
    backend.volumes.list(),
    backend.containers.list(),
  ]);
  const items = volumes.map(async (volume) => {
    const size = await backend.volumes.diskUsageBytes(volume);
    const mountingContainers = containers.filter(({ mounts }) =>
      mounts.some(({ kind, source }) => kind === "volume" && source === volume.name),
    );
    const json = {
      ...writeVolume(volume),
      UsageData: { Size: size, RefCount: mountingContainers.length },
    };
    // A size of -1 means that it is unknown.
    const bytes = Math.max(size, 0);
    return { json, isActive: mountingContainers.length > 0, bytes, ownBytes: bytes };
  });
  return await Promise.all(items);
}

/**
 * The layers of cached steps belong to images, so their reclaimable bytes are counted under images.
 */
async function cacheItems({ backend }: CallerContext): Promise<readonly Item[]> {
  return (await backend.builds.cache()).map((step) => ({
    json: writeCachedStep(step),
    isActive: step.inUse,
    bytes: step.sizeBytes,
    ownBytes: step.isMount ? step.sizeBytes : 0,
  }));
}
