/** The interfaces that Shoal has in the host's network namespace. */
import type { NetworkState } from "./plan.ts";

/** Returns the sorted names of the host interfaces through which the packets of containers are forwarded. */
export function hostInterfacesOf(state: NetworkState): readonly string[] {
  return [...state.sandboxes.values()].flatMap(({ uplink }) => uplink?.device ?? []).sort();
}
