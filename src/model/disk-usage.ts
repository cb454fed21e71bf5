/** What uses the disk that holds a node's data root. */
import type { DiskSpace } from "./disk-level.ts";

/** `other` is Shoal's remaining files, and `foreign` is everything that is not Shoal's. */
export const diskUseKinds = [
  "images",
  "logs",
  "archive",
  "layers",
  "volumes",
  "copies",
  "swarm",
  "other",
  "foreign",
] as const;
export type DiskUseKind = (typeof diskUseKinds)[number];

/** The log or the writable layer of a container, or a volume. */
export interface NamedDiskUse {
  readonly kind: "logs" | "layers" | "volumes";
  readonly name: string;
  readonly bytes: number;
}

/** The images that only the old revisions of a stack, or of a service without a stack, need. */
export interface OldRevisionsUse {
  readonly name: string;
  readonly bytes: number;
}

export interface InodeUse {
  readonly kind: DiskUseKind;
  readonly name?: string | undefined;
  readonly inodes: number;
}

export interface DiskUsage extends DiskSpace {
  readonly bytesByKind: Readonly<Record<DiskUseKind, number>>;
  /** The largest uses of each kind, largest first. */
  readonly largest: readonly NamedDiskUse[];
  /** A part of `images`, largest first. It is absent if no manager has replied. */
  readonly oldRevisions?: readonly OldRevisionsUse[];
  /** The use that has the most files. */
  readonly mostInodes?: InodeUse;
  /** False if the measurement ran out of time. The sizes are then too small, and `foreign` is 0. */
  readonly isComplete: boolean;
}

const namedUses: Readonly<Record<NamedDiskUse["kind"], string>> = {
  logs: "the log of container",
  layers: "the writable layer of container",
  volumes: "volume",
};
const unnamedUses: readonly (readonly [DiskUseKind, string])[] = [
  ["images", "images"],
  ["archive", "archived logs"],
  ["copies", "standby and old copies of volumes"],
  ["swarm", "the swarm's state"],
  ["foreign", "files that do not belong to Shoal"],
];

/** Returns a phrase such as `volume pgdata (3.1 GB)`, or null if nothing was measured. */
export function describeLargestUse({ bytesByKind, largest }: DiskUsage): string | null {
  const [use] = [
    ...largest.map(({ kind, name, bytes }) => ({ text: `${namedUses[kind]} ${name}`, bytes })),
    ...unnamedUses.map(([kind, text]) => ({ text, bytes: bytesByKind[kind] })),
  ].sort((a, b) => b.bytes - a.bytes);
  return use === undefined || use.bytes === 0 ? null : `${use.text} (${formatDiskSize(use.bytes)})`;
}

/** Returns a phrase such as `volume mail (81000 inodes)`, or null if nothing was measured. */
export function describeLargestInodeUse({ mostInodes: use }: DiskUsage): string | null {
  if (use === undefined || use.inodes === 0) return null;
  const text =
    use.name === undefined
      ? (unnamedUses.find(([kind]) => kind === use.kind)?.[1] ?? "other files of Shoal")
      : `${namedUses[use.kind as NamedDiskUse["kind"]]} ${use.name}`;
  return `${text} (${use.inodes} inodes)`;
}

/** Formats a size in powers of 1000, with three significant digits. */
export function formatDiskSize(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  const rounded = Number(bytes.toPrecision(3));
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, rounded)) / 3));
  return `${rounded / 1000 ** power} ${units[power]}`;
}
