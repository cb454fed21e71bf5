/** Finds out what uses the disk that holds the data root. */
import { basename } from "node:path";
import { copiesDirectoryName } from "../../engine/adapters/containers/volume-store.ts";
import { listDirectory } from "../../io/files/own-files.ts";
import type { Container } from "../../model/container.ts";
import {
  type DiskUsage,
  type DiskUseKind,
  diskUseKinds,
  type InodeUse,
  type NamedDiskUse,
} from "../../model/disk-usage.ts";
import type { Volume } from "../../model/volume.ts";
import { measurePaths, readDiskSpace } from "../adapters/disk-usage/measure.ts";

const measurementMsMax = 10_000;
/** The number of logs, of writable layers and of volumes that are reported by name. */
const namedUsesMax = 5;

/** The entries of the data root that belong to Shoal. The first match decides. */
const ownEntries: readonly (readonly [RegExp, DiskUseKind])[] = [
  [/^(?:images?|layers)$/, "images"],
  [/^volumes$/, "volumes"],
  [/^logs$/, "archive"],
  [/^swarm(?:-before-.*)?$/, "swarm"],
  [/^(?:containers|audit|history|build-logs|plugins|base-layer|\.spare-files|.*\.json)$/, "other"],
];

export interface DiskUsageOptions {
  readonly dataRoot: string;
  readonly engine: {
    list(): Promise<readonly Pick<Container, "id" | "name" | "logPath">[]>;
    readonly volumes: { list(): readonly Pick<Volume, "name" | "options">[] };
  };
  readonly measure?: typeof measurePaths;
}

interface Target {
  readonly path: string;
  readonly kind: DiskUseKind;
  readonly name?: string;
}

/** Returns a function that measures the disk. Concurrent calls share one measurement. */
export function createDiskMeter(options: DiskUsageOptions): () => Promise<DiskUsage> {
  let running: Promise<DiskUsage> | null = null;
  return () => {
    running ??= measureDisk(options).finally(() => {
      running = null;
    });
    return running;
  };
}

async function measureDisk(options: DiskUsageOptions): Promise<DiskUsage> {
  const { dataRoot, engine, measure = measurePaths } = options;
  const targets = await listTargets(options);
  const { bytes, inodes, isComplete } = await measure({
    root: dataRoot,
    paths: targets.map(({ path }) => path),
    // A volume with options can be mounted at any moment.
    skipped: engine.volumes
      .list()
      .flatMap(({ name, options: { device } }) => (device ? [`volumes/${name}/_data`] : [])),
    durationMsMax: measurementMsMax,
  });
  const { usedBytes, usedInodes, ...space } = await readDiskSpace(dataRoot);
  const uses = targets
    .map(({ kind, name }, index) => ({ kind, name, bytes: bytes[index] ?? 0 }))
    .sort((a, b) => b.bytes - a.bytes);
  const ofKind = (wanted: DiskUseKind) => uses.filter(({ kind }) => kind === wanted);
  const sum = (list: typeof uses) => list.reduce((total, use) => total + use.bytes, 0);
  const bytesByKind = Object.fromEntries(diskUseKinds.map((kind) => [kind, sum(ofKind(kind))]));
  const foreign = isComplete ? Math.max(0, usedBytes - sum(uses)) : 0;
  const largest = (["logs", "layers", "volumes"] as const).flatMap((kind) =>
    ofKind(kind)
      .flatMap(({ name, bytes }): NamedDiskUse[] => (name && bytes ? [{ kind, name, bytes }] : []))
      .slice(0, namedUsesMax),
  );
  return {
    ...space,
    bytesByKind: { ...(bytesByKind as Record<DiskUseKind, number>), foreign },
    largest: largest.sort((a, b) => b.bytes - a.bytes),
    mostInodes: findMostInodes(targets, inodes, isComplete ? usedInodes : 0),
    isComplete,
  };
}

/** Targets without a name are added up by kind. The inodes that no target has are not Shoal's. */
function findMostInodes(
  targets: readonly Target[],
  counts: readonly number[],
  usedInodes: number,
): InodeUse {
  const uses = new Map<string, InodeUse>();
  for (const [index, { kind, name }] of targets.entries()) {
    const key = `${kind} ${name ?? ""}`;
    uses.set(key, { kind, name, inodes: (uses.get(key)?.inodes ?? 0) + (counts[index] ?? 0) });
  }
  const inodes = usedInodes - counts.reduce((total, count) => total + count, 0);
  const foreign: InodeUse = { kind: "foreign", inodes: Math.max(0, inodes) };
  return [...uses.values()].reduce((most, use) => (use.inodes > most.inodes ? use : most), foreign);
}

async function listTargets({ dataRoot, engine }: DiskUsageOptions): Promise<readonly Target[]> {
  const targets: Target[] = [{ path: `volumes/${copiesDirectoryName}`, kind: "copies" }];
  for (const path of await listDirectory(dataRoot)) {
    const kind = ownEntries.find(([pattern]) => pattern.test(path))?.[1];
    if (kind !== undefined) targets.push({ path, kind });
  }
  for (const { id, name, logPath } of await engine.list()) {
    targets.push({ path: `containers/${id}/rootfs`, kind: "layers", name });
    if (logPath === "") continue;
    targets.push({ path: `containers/${id}/${basename(logPath)}`, kind: "logs", name });
  }
  for (const { name } of engine.volumes.list()) {
    targets.push({ path: `volumes/${name}`, kind: "volumes", name });
  }
  return targets;
}
