/** The backend operations for secrets and configs. */
import type { Backend } from "../../backend/backend.ts";
import type { SecretBackend } from "../../backend/secrets.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { lookUp } from "../../manager/control/lookup.ts";
import type { FileTable } from "../../manager/control/renew-file.ts";
import { createFile, removeFile, updateFile } from "../../manager/control/secrets.ts";
import type { ActionGroup, View } from "../../store/types.ts";

/** Read and write access to the manager's store. */
export interface SwarmAccess {
  readonly random: Random;
  readonly clock: Clock;
  /** Returns a view that includes everything that was committed before the call. */
  view(): Promise<View>;
  /**
   * Computes a change from the current view and commits it. Retries if it conflicts with a
   * concurrent write.
   */
  change<T extends { readonly group: ActionGroup }>(
    name: string,
    decide: (view: View) => T,
  ): Promise<T>;
}

export function createSecretAndConfigBackends(
  swarm: SwarmAccess,
): Pick<Backend, "secrets" | "configs"> {
  return {
    secrets: createTableBackend(swarm, "secrets"),
    configs: createTableBackend(swarm, "configs"),
  };
}

function createTableBackend(
  { random, clock, view, change }: SwarmAccess,
  table: FileTable,
): SecretBackend {
  return {
    list: async () => [...(await view()).table(table).all()],
    get: async (reference) => lookUp(await view(), table, reference),
    async create(spec) {
      const { id } = await change(spec.name, (current) => createFile(current, table, spec, random));
      return id;
    },
    async update(reference, version, spec) {
      const timestamp = clock.now();
      await change(reference, (current) =>
        updateFile(current, table, reference, version, spec, random, timestamp),
      );
    },
    async remove(reference) {
      await change(reference, (current) => removeFile(current, table, reference));
    },
  };
}
