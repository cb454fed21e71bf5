/** Asks the managers which of this node's images the swarm needs. */
import { readImageNeeds } from "../../image/collection/image-needs.ts";
import { requestUsedImages } from "../../io/cluster/client.ts";
import { failure } from "../../lib/errors.ts";
import { runInSlices } from "../../lib/time-slices.ts";
import { dialAddress } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { type ImageNeed, imageKeysMax } from "../../wire/used-images.ts";

/**
 * Returns null outside a swarm. A worker asks every manager, because any of them may have a copy.
 * One reply is enough to know what is needed.
 */
export async function askForNeeds(
  swarm: Pick<SwarmNode, "managerOrNull" | "state" | "identity">,
  keys: readonly string[],
): Promise<readonly ImageNeed[] | null> {
  const manager = swarm.managerOrNull();
  if (manager !== null) return await readImageNeeds(manager, new Set(keys), null, runInSlices);
  const state = swarm.state();
  if (state === null) return null;
  const ask = async (address: string) => {
    const needs: ImageNeed[] = [];
    for (let start = 0; start < keys.length; start += imageKeysMax) {
      const request = { keys: keys.slice(start, start + imageKeysMax), asksToKeep: true };
      const reply = await requestUsedImages(dialAddress(state, address), swarm.identity(), request);
      needs.push(...reply.uses);
    }
    return needs;
  };
  const results = await Promise.allSettled(state.managers.map(ask));
  const replies = results.filter((result) => result.status === "fulfilled");
  if (replies.length > 0) return replies.flatMap(({ value }) => value);
  const rejection = results.find((result) => result.status === "rejected");
  throw rejection?.reason ?? failure("unavailable", "no manager is known");
}
