/** Formats values for display. */
import type { Overview, ServiceRow, TaskRow } from "./overview.ts";

/** Derives a stable color hue from a service ID. */
export function serviceHue(serviceId: string): number {
  let hash = 7;
  for (const letter of serviceId) hash = (hash * 31 + letter.charCodeAt(0)) % 9973;
  // Multiplying by the golden angle gives similar hashes very different hues.
  return Math.round((hash * 137.508) % 360);
}

/** A simplified task state, which determines how the task is drawn. */
export type TaskPhase = "running" | "starting" | "waiting" | "stopping";
export function taskPhase({ state, desired }: TaskRow): TaskPhase {
  if (desired !== "running" && desired !== "ready" && desired !== "complete") return "stopping";
  if (state === "running") return "running";
  return state === "new" || state === "pending" ? "waiting" : "starting";
}

const sortKeys = new Map<string, string>();
/**
 * Returns a sort key with zero-padded numbers. This avoids the browser's collation rules, which
 * take longer to load than the page itself.
 */
function sortKey(name: string): string {
  let key = sortKeys.get(name);
  if (key === undefined) {
    key = name.toLowerCase().replace(/\d+/g, (digits) => digits.padStart(16, "0"));
    sortKeys.set(name, key);
  }
  return key;
}

/** Compares names in natural order, so that `w2` sorts before `w10`. */
export function compareNames(a: string, b: string): number {
  const [first, second] = [sortKey(a), sortKey(b)];
  return first < second ? -1 : first > second ? 1 : 0;
}

export function formatAge(since: number | string, now: number = Date.now()): string {
  const seconds = Math.max(0, Math.round((now - new Date(since).getTime()) / 1000));
  const [count, unit] =
    seconds < 60
      ? [seconds, "s"]
      : seconds < 3600
        ? [Math.floor(seconds / 60), "min"]
        : seconds < 86_400
          ? [Math.floor(seconds / 3600), "h"]
          : [Math.floor(seconds / 86_400), "d"];
  return `${count} ${unit}`;
}

export function plural(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

export function percent(fraction: number): string {
  return `${Math.round(fraction * 100)}%`;
}

export function gibibytes(bytes: number): string {
  return `${(bytes / 1024 ** 3).toFixed(bytes < 10 * 1024 ** 3 ? 1 : 0)} GiB`;
}

/** Formats a size in powers of 1000, as the Docker CLI does. */
export function formatSize(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${Number((bytes / 1000 ** power).toPrecision(3))} ${units[power]}`;
}

export function shortId(id: string): string {
  return id.slice(0, 12);
}

const runningCountCache = new WeakMap<readonly TaskRow[], number>();
/** Counts the running tasks. The result is cached per list. */
export function countRunning(tasks: readonly TaskRow[]): number {
  let count = runningCountCache.get(tasks);
  if (count === undefined) {
    count = tasks.filter((task) => taskPhase(task) === "running").length;
    runningCountCache.set(tasks, count);
  }
  return count;
}

/** Returns a service's running and desired task counts. */
export function taskCounts(
  service: ServiceRow,
  tasks: readonly TaskRow[],
): { running: number; desired: number } {
  const desired = service.replicas ?? tasks.filter((task) => taskPhase(task) !== "stopping").length;
  return { running: countRunning(tasks), desired };
}

/** Formats task counts by service, such as `web 4, db 1`. */
export function formatCountsByService(
  services: Overview["services"],
  tasks: readonly TaskRow[],
): string {
  const countByService = new Map<string, number>();
  for (const { serviceId } of tasks)
    countByService.set(serviceId, (countByService.get(serviceId) ?? 0) + 1);
  return [...countByService]
    .map(([id, count]) => `${services[id]?.name ?? shortId(id)} ${count}`)
    .join(", ");
}
