/** Names of containers: docker's grammar, and one container a name. */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";

const namePattern = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/;

/** Throws invalid in docker's words. */
export function checkName(name: string): void {
  if (namePattern.test(name)) return;
  throw failure(
    "invalid",
    `Invalid container name (${name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed`,
  );
}

/** Throws conflict in docker's words when one of `containers` has the name. */
export function checkNameIsFree(name: string, containers: readonly Container[]): void {
  const other = containers.find((one) => one.name === name);
  if (other === undefined) return;
  throw failure(
    "conflict",
    `Conflict. The container name "/${name}" is already in use by container "${other.id}". You have to remove (or rename) that container to be able to reuse that name.`,
  );
}
