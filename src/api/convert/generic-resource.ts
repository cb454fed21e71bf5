/**
 * Converts a generic resource, which is either a discrete count or a named instance, to Docker's
 * JSON.
 */
import type { GenericResource } from "../../model/resources.ts";

export function writeGenericResource({ kind, value, name }: GenericResource): object {
  return name === null
    ? { DiscreteResourceSpec: { Kind: kind, Value: value } }
    : { NamedResourceSpec: { Kind: kind, Value: name } };
}
