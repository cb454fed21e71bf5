/** Validates container names, which must follow Docker's syntax and be unique. */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";

const namePattern = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/;

/** Throws "invalid" if the name does not follow Docker's syntax. */
export function checkName(name: string): void {
  if (namePattern.test(name)) return;
  throw failure(
    "invalid",
    `Invalid container name (${name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed`,
  );
}

/** Throws "conflict" if one of `containers` already has the name. */
export function checkNameIsFree(name: string, containers: readonly Container[]): void {
  const other = containers.find((container) => container.name === name);
  if (other === undefined) return;
  throw failure(
    "conflict",
    `Conflict. The container name "/${name}" is already in use by container "${other.id}". You have to remove (or rename) that container to be able to reuse that name.`,
  );
}
