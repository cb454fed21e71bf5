/**
 * Generates a unique name for a service that was created without one (moby
 * daemon/cluster/convert/service.go).
 */
import type { Random } from "../../lib/random.ts";
import { randomName } from "../../model/random-name.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";

/** Returns the spec, with a generated name if it has none. */
export function withName(view: View, spec: ServiceSpec, random: Random): ServiceSpec {
  if (spec.name !== "") return spec;
  const services = view.table("services");
  const isTaken = (name: string): boolean => services.by("name", name).next().done !== true;
  return { ...spec, name: randomName(random, isTaken) };
}
