/** Limits the time that every proxy needs to load the password files of all services. */
import type { Labels } from "../../../model/stored.ts";
import type { View } from "../../../store/types.ts";
import { estimateLoadMs, type PasswordEntry, passwordLoadMsMax } from "../model/passwords.ts";
import { findPasswords } from "./lookup.ts";

type Passwords = readonly PasswordEntry[];

/**
 * Returns why the swarm cannot take a change, or null. `replace` returns the passwords that a service
 * has after it, and `added` are those of a service without a route so far. A change that needs no
 * more time is always possible.
 */
export function findBudgetProblem(
  view: View,
  replace: (serviceId: string, passwords: Passwords) => Passwords,
  added: Passwords = [],
): string | null {
  const services = [...view.table("services").by("routed", "yes")];
  const before = services.map(({ id, spec }) => [id, readPasswords(view, spec.labels)] as const);
  const beforeMs = sumLoadMs(before.map(([, passwords]) => passwords));
  const afterMs = sumLoadMs([...before.map(([id, passwords]) => replace(id, passwords)), added]);
  if (afterMs <= passwordLoadMsMax || afterMs <= beforeMs) return null;
  return `the proxies would need about ${Math.ceil(afterMs / 1000)} s to load the password files of all services, and the limit is ${passwordLoadMsMax / 1000} s; create the hashes with a lower cost, such as the default of \`htpasswd -nB USER\`, or let services share one secret`;
}

export function readPasswords(view: View, labels: Labels): Passwords {
  const passwords = findPasswords(view, labels);
  return passwords === null || typeof passwords === "string" ? [] : passwords;
}

/** The services that name one secret have the same array. */
function sumLoadMs(files: readonly Passwords[]): number {
  return [...new Set(files)].reduce((sum, passwords) => sum + estimateLoadMs(passwords), 0);
}
