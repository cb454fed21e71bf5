/** The backend operations for user-created join tokens. */
import type { SwarmBackend } from "../../backend/swarm.ts";
import { requireCluster } from "../../manager/common/lookup.ts";
import { createJoinToken, removeJoinToken } from "../../manager/control/join-tokens.ts";
import type { SwarmAccess } from "../common/store-access.ts";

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
      const created = await change("default", (currentView) =>
        createJoinToken(currentView, spec, random, now),
      );
      return created.token;
    },
    async removeJoinToken(reference) {
      await change(reference, (currentView) => removeJoinToken(currentView, reference));
    },
  };
}
