/** The join tokens that users make, behind the Engine API. */
import type { SwarmBackend } from "../../backend/swarm.ts";
import { createJoinToken, removeJoinToken } from "../../manager/control/join-tokens.ts";
import { requireCluster } from "../../manager/control/swarm.ts";
import type { SwarmAccess } from "./secrets.ts";

export function createJoinTokenBackend({
  clock,
  random,
  change,
  view,
}: SwarmAccess): Pick<SwarmBackend, "joinTokens" | "createJoinToken" | "removeJoinToken"> {
  return {
    joinTokens: async () => requireCluster(await view()).madeTokens ?? [],
    async createJoinToken(spec) {
      const now = clock.now();
      const made = await change("default", (present) =>
        createJoinToken(present, spec, random, now),
      );
      return made.token;
    },
    async removeJoinToken(reference) {
      await change(reference, (present) => removeJoinToken(present, reference));
    },
  };
}
