/** The swarm's secrets and configs behind the Engine API. */
import type { Backend } from "../../backend/backend.ts";
import type { SecretBackend } from "../../backend/secrets.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { lookUp } from "../../manager/control/lookup.ts";
import type { FileTable } from "../../manager/control/renew-file.ts";
import { createFile, removeFile, updateFile } from "../../manager/control/secrets.ts";
import type { ActionGroup, View } from "../../store/types.ts";

/** How this manager is read and written. */
export interface SwarmAccess {
  readonly random: Random;
  readonly clock: Clock;
  /** Everything that was committed when it was asked. */
  view(): Promise<View>;
  /** Decides on the current view and commits; decides again when another write came between. */
  change<T extends { readonly group: ActionGroup }>(
    name: string,
    decide: (view: View) => T,
  ): Promise<T>;
}

export function createFileBackends(swarm: SwarmAccess): Pick<Backend, "secrets" | "configs"> {
  return { secrets: backendOf(swarm, "secrets"), configs: backendOf(swarm, "configs") };
}

function backendOf({ random, clock, view, change }: SwarmAccess, table: FileTable): SecretBackend {
  return {
    list: async () => [...(await view()).table(table).all()],
    get: async (reference) => lookUp(await view(), table, reference),
    async create(spec) {
      const { id } = await change(spec.name, (now) => createFile(now, table, spec, random));
      return id;
    },
    async update(reference, version, spec) {
      const at = clock.now();
      await change(reference, (now) =>
        updateFile(now, table, reference, version, spec, random, at),
      );
    },
    async remove(reference) {
      await change(reference, (now) => removeFile(now, table, reference));
    },
  };
}
