/** Compares and prints the services that an alert names as down. */
import type { DownService } from "./status.ts";

/** A sleeping service gets another key when a client begins to wait for it. */
export function toDownKey({ Service, IsAsleep }: DownService): string {
  return IsAsleep ? `${Service} asleep` : Service;
}

/** Returns the services that are missing from `known`, which contains their keys. */
export function listAdded(
  down: readonly DownService[] | undefined,
  known: readonly string[] | undefined,
): readonly DownService[] {
  const keys = new Set(known);
  return (down ?? []).filter((service) => !keys.has(toDownKey(service)));
}

/** Returns a text such as "db (volume data), web (site example.com) and 3 more". */
export function formatDown(
  down: readonly DownService[] = [],
  shownMax: number = down.length,
): string {
  const omitted = down.length - shownMax;
  const list = down.slice(0, shownMax).map(formatService).join(", ");
  return omitted > 0 ? `${list} and ${omitted} more` : list;
}

function formatService(service: DownService): string {
  const { Service, Volumes, Sites, IsAsleep, IsUnreachable } = service;
  const details = [
    ...(IsAsleep ? ["asleep and cannot wake"] : []),
    ...(IsUnreachable ? ["unreachable"] : []),
    ...Volumes.map((name) => `volume ${name}`),
    ...Sites.map((name) => `site ${name}`),
  ];
  return details.length === 0 ? Service : `${Service} (${details.join(", ")})`;
}
