/** Finds a container by ID, name or unique ID prefix. */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";

/**
 * Returns the matching container. Throws "not-found" if there is none, and "invalid" if the prefix
 * is ambiguous.
 */
export function findByReference(containers: readonly Container[], reference: string): Container {
  const name = reference.startsWith("/") ? reference.slice(1) : reference;
  const exact = containers.find((item) => item.id === reference || item.name === name);
  if (exact !== undefined) return exact;
  const found = reference === "" ? [] : containers.filter((item) => item.id.startsWith(reference));
  const [match, secondMatch] = found;
  if (match === undefined) throw failure("not-found", `No such container: ${reference}`);
  if (secondMatch !== undefined) {
    throw failure("invalid", `Multiple IDs found with provided prefix: ${reference}`);
  }
  return match;
}
