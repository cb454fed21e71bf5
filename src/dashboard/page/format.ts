/** Formats values for display. */
import type { NodeRow, Overview, ServiceRow, TaskRow } from "./overview.ts";

/** Red and orange are missing, because they are reserved for problems. */
const palette = [255, 145, 320, 95, 195, 290, 120, 225, 170, 345];
const hues = new Map<string, number>();

/** Returns the color hue of a service. Services receive the hues in the order in which they appear. */
export function serviceHue(serviceId: string): number {
  const hue = hues.get(serviceId) ?? palette[hues.size % palette.length] ?? 0;
  hues.set(serviceId, hue);
  return hue;
}

const letters = new Map<string, string>();

/**
 * Returns the letter that marks a service's tasks, for those who cannot tell the colors apart. It
 * is the first one of the name, without the stack, that no other service has.
 */
export function serviceLetter(service: ServiceRow | undefined): string {
  if (service === undefined) return "";
  const known = letters.get(service.id);
  if (known !== undefined) return known;
  const { id, name, stack } = service;
  const ownName = name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
  const candidates = ownName.toUpperCase().match(/[A-Z0-9]/g) ?? [];
  const taken = new Set(letters.values());
  const letter = candidates.find((candidate) => !taken.has(candidate)) ?? candidates[0] ?? "";
  letters.set(id, letter);
  return letter;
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

/** Formats a duration, such as `0.4 s`, `26 s` or `3 min 5 s`. */
export function formatDuration(seconds: number): string {
  if (seconds < 9.95) return `${Math.max(0, seconds).toFixed(1)} s`;
  const whole = Math.round(seconds);
  if (whole < 60) return `${whole} s`;
  const minutes = Math.floor(whole / 60);
  return minutes < 60
    ? `${minutes} min ${whole % 60} s`
    : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

/** Formats a time that should be in the future, such as `in 3 h`. */
export function formatTimeLeft(until: string): string {
  const [now, end] = [Date.now(), Date.parse(until)];
  return end <= now ? "now" : `in ${formatAge(now, end)}`;
}

export function formatCpus(nanoCpus: number): string {
  return String(Math.round(nanoCpus / 1e6) / 1e3);
}

/** Formats a time to the minute in UTC, as the manager's verdicts do. */
export function formatTime(time: number): string {
  return `${new Date(time).toISOString().slice(0, 16).replace("T", " ")} UTC`;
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

/** Formats a size in powers of 1024, as `docker stats` does. */
export function formatBytes(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${units[power]}`;
}

export function withoutDigest(image: string): string {
  return image.replace(/@sha256:\w+$/, "");
}

/** Returns the message of an error, without the prefix that the API adds for the Docker CLI. */
export function errorText(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return message.replace(/rpc error: code = \w+ desc = /g, "");
}

export function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return compareNames(a.name, b.name);
}

/** Returns a name such as `web.1`. The tasks of a global service have no slot. */
export function formatTaskName(serviceName: string, slot: number | undefined): string {
  return slot ? `${serviceName}.${slot}` : serviceName;
}

export function formatNodeState({ state, isReachable }: NodeRow): string {
  return state === "ready" && !isReachable ? "unreachable" : state;
}

/** Returns a task's state. The last report of a node that is down may no longer be true. */
export function formatTaskState({ nodeId, state, desired }: TaskRow, { nodes }: Overview): string {
  if (nodes[nodeId ?? ""]?.state === "down") return "unknown (node is down)";
  return state === "ready" && desired === "ready" ? "waiting to start" : state;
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

/** Formats a time in the browser's time zone. The date is included unless it is today. */
export function formatLogTime(text: string): string {
  const time = new Date(text);
  const date = time.toDateString();
  const prefix = date === new Date().toDateString() ? "" : `${date.slice(4, 10)} `;
  return prefix + time.toTimeString().slice(0, 8);
}
