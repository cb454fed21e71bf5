/** The backend operations for secrets and configs. */
import type { Backend } from "../../backend/backend.ts";
import type { SecretBackend } from "../../backend/secrets.ts";
import { checkCertificateRenewal } from "../../features/http/backend/certificate-renewal.ts";
import { checkPasswordChange } from "../../features/swarm-backups/backend/password-change.ts";
import type { OpenRepository } from "../../features/swarm-backups/repository/swarm-repository.ts";
import { lookUp } from "../../manager/common/lookup.ts";
import type { FileTable } from "../../manager/control/renew-file.ts";
import { createFile, removeFile, updateFile } from "../../manager/control/secrets.ts";
import type { SwarmAccess } from "../common/store-access.ts";

export function createSecretAndConfigBackends(
  swarm: SwarmAccess,
  openRepository?: OpenRepository,
): Pick<Backend, "secrets" | "configs"> {
  return {
    secrets: createTableBackend(swarm, "secrets", openRepository),
    configs: createTableBackend(swarm, "configs"),
  };
}

function createTableBackend(
  { random, clock, view, change }: SwarmAccess,
  table: FileTable,
  openRepository?: OpenRepository,
): SecretBackend {
  return {
    list: async () => [...(await view()).table(table).all()],
    get: async (reference) => lookUp(await view(), table, reference),
    async create(spec) {
      const { id } = await change(spec.name, (current) => createFile(current, table, spec, random));
      return id;
    },
    async update(reference, version, spec, isRenewalRequested) {
      const timestamp = clock.now();
      if (table === "secrets") {
        const before = await view();
        const secret = lookUp(before, table, reference);
        await checkCertificateRenewal(before, secret, spec, timestamp);
        if (openRepository)
          await checkPasswordChange(await view(), secret, spec.data, openRepository);
      }
      const { group } = await change(reference, (current) =>
        updateFile(current, table, reference, version, spec, random, timestamp, isRenewalRequested),
      );
      const writes = group.filter((action) => action.kind === "put");
      return {
        // A renewal renames the old row and adds a new one.
        hasNewContent: writes.filter((action) => action.table === table).length > 1,
        services: writes
          .flatMap((action) => (action.table === "services" ? action.row.spec.name : []))
          .sort(),
      };
    },
    async remove(reference) {
      await change(reference, (current) => removeFile(current, table, reference));
    },
  };
}
