/** Decides what the first page says about each stack. */
import { byName, formatAge, plural } from "./format.ts";
import type { Overview, RouteRow, ServiceRow, StackRow, VolumeRow } from "./overview.ts";

export interface Application extends StackRow {
  readonly services: ServiceRow[];
  readonly routes: RouteRow[];
  readonly volumes: VolumeRow[];
}

/** Returns the stacks with their objects, all sorted by name. */
export function listApplications(overview: Overview): readonly Application[] {
  const sorted = <Row extends { name: string }>(rows: Record<string, Row>) =>
    Object.values(rows).sort(byName);
  const stacks = new Map<string, Application>();
  const add = (row: StackRow) =>
    stacks.set(row.name, { ...row, services: [], routes: [], volumes: [] });
  for (const row of Object.values(overview.stacks)) add(row);
  for (const row of sorted(overview.services)) {
    if (row.stack !== "" && !stacks.has(row.stack))
      add({ name: row.stack, expiresAt: null, latest: null });
    stacks.get(row.stack)?.services.push(row);
  }
  for (const row of sorted(overview.routes)) stacks.get(row.stack)?.routes.push(row);
  for (const row of sorted(overview.volumes)) stacks.get(row.stack)?.volumes.push(row);
  return [...stacks.values()].sort(byName);
}

export interface Version {
  readonly name: string;
  /** The subject of the commit, or else the message of the revision. It can be empty. */
  readonly subject: string;
  readonly revision: number | null;
}

/**
 * Returns the commit that runs or is being rolled out, or else the image of the service that clients
 * reach. A revision that failed, or whose services were changed afterward, does not describe what runs.
 */
export function describeVersion({
  latest,
  services,
  routes,
}: Pick<Application, "latest" | "services" | "routes">): Version {
  const isCurrent = ["deployed", "updating"].includes(latest?.Outcome ?? "") && !latest?.Edited;
  const current = isCurrent ? latest : null;
  const main =
    services.find(({ id }) => routes.some(({ serviceId }) => serviceId === id)) ??
    services.find(({ ports }) => ports.length > 0) ??
    services.find(({ volumes }) => volumes.length === 0) ??
    services[0];
  const image = (main?.canary?.stableImage ?? main?.image ?? "").replace(/^.*\//, "");
  return {
    name: current?.Commit?.ID.slice(0, 12) ?? image,
    subject: current?.Commit?.Subject ?? current?.Message ?? "",
    revision: current?.Revision ?? null,
  };
}

/** Describes the oldest of the volumes' last backups, because that is what a restore could lose. */
export function describeBackup(
  { volumes, services }: Application,
  now: number,
): { text: string; isProblem: boolean } {
  const enabled = volumes.filter(({ backup }) => backup != null);
  const failed = enabled.find(({ backup }) => backup?.hasFailed);
  if (failed !== undefined) return { text: `failed for ${failed.name}`, isProblem: true };
  const mounted = services
    .flatMap((service) => service.volumes)
    .filter((name) => !name.includes("{{"));
  const count = new Set([...volumes.map(({ name }) => name), ...mounted]).size;
  if (enabled.length === 0) {
    const hasVolumes = count > 0 || services.some((service) => service.volumes.length > 0);
    return { text: hasVolumes ? "not configured" : "no volumes", isProblem: false };
  }
  const oldest = Math.min(...enabled.map(({ lastBackupAt }) => lastBackupAt ?? 0));
  const isOverdue = enabled.some(({ backup }) => (backup?.overdueAt ?? now) < now);
  const parts = [
    oldest === 0
      ? `none yet for ${enabled.find(({ lastBackupAt }) => !lastBackupAt)?.name}`
      : `${formatAge(oldest, now)} ago`,
    ...(isOverdue ? ["overdue"] : []),
    ...(enabled.length < count ? [`${enabled.length} of ${plural(count, "volume")}`] : []),
  ];
  return { text: parts.join(", "), isProblem: isOverdue };
}
