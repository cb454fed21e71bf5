/** How values are shown. */
import type { Overview, ServiceRow, TaskRow } from "./overview.ts";

/** A colour of its own for each service, the same on every screen. */
export function hueOf(serviceId: string): number {
  let hash = 7;
  for (const letter of serviceId) hash = (hash * 31 + letter.charCodeAt(0)) % 9973;
  // The golden angle keeps neighbours apart.
  return Math.round((hash * 137.508) % 360);
}

/** The state of a task in one word, which has a look of its own. */
export type Mood = "running" | "starting" | "waiting" | "stopping";
export function moodOf({ state, desired }: TaskRow): Mood {
  if (desired !== "running" && desired !== "ready" && desired !== "complete") return "stopping";
  if (state === "running") return "running";
  return state === "new" || state === "pending" ? "waiting" : "starting";
}

const keys = new Map<string, string>();
/** Names with their numbers padded; browsers take longer to load their own rules than the page to open. */
function keyOf(name: string): string {
  let key = keys.get(name);
  if (key === undefined) {
    key = name.toLowerCase().replace(/\d+/g, (digits) => digits.padStart(16, "0"));
    keys.set(name, key);
  }
  return key;
}

/** Orders names as people do: `w2` before `w10`. */
export function inOrder(a: string, b: string): number {
  const [first, second] = [keyOf(a), keyOf(b)];
  return first < second ? -1 : first > second ? 1 : 0;
}

export function ago(since: number | string, now: number = Date.now()): string {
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

export function percent(share: number): string {
  return `${Math.round(share * 100)}%`;
}

export function gibibytes(bytes: number): string {
  return `${(bytes / 1024 ** 3).toFixed(bytes < 10 * 1024 ** 3 ? 1 : 0)} GiB`;
}

export function shortId(id: string): string {
  return id.slice(0, 12);
}

const runningIn = new WeakMap<readonly TaskRow[], number>();
/** How many of these tasks run, counted once for each list. */
export function running(tasks: readonly TaskRow[]): number {
  let count = runningIn.get(tasks);
  if (count === undefined) {
    count = tasks.filter((task) => moodOf(task) === "running").length;
    runningIn.set(tasks, count);
  }
  return count;
}

/** `3 / 5`: running and wanted. */
export function counts(
  service: ServiceRow,
  tasks: readonly TaskRow[],
): { running: number; wanted: number } {
  const wanted = service.replicas ?? tasks.filter((task) => moodOf(task) !== "stopping").length;
  return { running: running(tasks), wanted };
}

/** Tasks counted by service: `web 4, db 1`. */
export function byServiceText(services: Overview["services"], tasks: readonly TaskRow[]): string {
  const found = new Map<string, number>();
  for (const { serviceId } of tasks) found.set(serviceId, (found.get(serviceId) ?? 0) + 1);
  return [...found]
    .map(([id, count]) => `${services[id]?.name ?? shortId(id)} ${count}`)
    .join(", ");
}
