/** Chooses the lists of users that HAProxy loads. It computes every hash once while it does so. */
import { createHash } from "node:crypto";
import type { ProxyService } from "../../../wire/http.ts";
import { estimateLoadMs, type PasswordEntry } from "../model/passwords.ts";
import { loadedPasswordsMsMax } from "./limits.ts";

export interface UserLists {
  /** The entries by the list's name. Services with the same users share a list. */
  readonly lists: ReadonlyMap<string, readonly PasswordEntry[]>;
  /** The name of each service's list, by the service's ID. A service without one admits nobody. */
  readonly names: ReadonlyMap<string, string>;
  /** Why some services have no list, or null. */
  readonly problem: string | null;
}

/**
 * Managers refuse what is too slow to load, but a rollback or an earlier release can still store it.
 * The slowest lists are then left out, so that they cannot delay the others.
 */
export function planUserLists(
  services: Iterable<ProxyService>,
  loadMsMax: number = loadedPasswordsMsMax,
): UserLists {
  const candidates = [...services]
    .flatMap(({ id, name, passwords }) =>
      passwords?.length ? { id, name, passwords, ...describe(passwords) } : [],
    )
    .sort((a, b) => a.loadMs - b.loadMs || (a.id < b.id ? -1 : 1));
  const lists = new Map<string, readonly PasswordEntry[]>();
  const names = new Map<string, string>();
  let totalMs = 0;
  for (const { id, passwords, list, loadMs } of candidates) {
    if (!lists.has(list)) totalMs += loadMs;
    if (totalMs <= loadMsMax) lists.set(list, passwords);
    if (lists.has(list)) names.set(id, list);
  }
  const omitted = candidates.findLast(({ id }) => !names.has(id));
  const problem =
    omitted === undefined
      ? null
      : `no user can sign in to service ${omitted.name}, because the swarm's password files take too long to load; create its hashes with a lower cost, such as the default of \`htpasswd -nB USER\``;
  return { lists, names, problem };
}

const descriptions = new WeakMap<readonly PasswordEntry[], { list: string; loadMs: number }>();

function describe(passwords: readonly PasswordEntry[]): { list: string; loadMs: number } {
  const description = descriptions.get(passwords) ?? {
    list: `users-${createHash("sha256").update(JSON.stringify(passwords)).digest("hex").slice(0, 32)}`,
    loadMs: estimateLoadMs(passwords),
  };
  descriptions.set(passwords, description);
  return description;
}
