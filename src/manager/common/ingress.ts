/** The ingress network spans all nodes, so that each can route published ports to their tasks. */
import type { Network } from "../../model/network.ts";
import type { View } from "../../store/types.ts";

/** Returns the ingress network, or null if it was removed. */
export function ingressNetwork(view: View): Network | null {
  const [network] = view.table("networks").by("ingress", "yes");
  return network ?? null;
}
