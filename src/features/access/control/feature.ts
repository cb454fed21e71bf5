/** Joins users and quotas to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { findMissingRight } from "./automatic-rollback.ts";
import { openQuotaGate } from "./quota-gate.ts";
import { findQuotaExcess } from "./quotas.ts";

export const accessFeature: ControlFeature = {
  name: "access",
  placement: {
    *openPass(view, pending) {
      return { admit: yield* openQuotaGate(view, pending) };
    },
  },
  updates: {
    refuseRollback(view, service, spec) {
      const command = `"shoal service rollback ${spec.name}"`;
      const missingRight = findMissingRight(view, service, spec);
      if (missingRight !== null) {
        return `${missingRight}; deploy a working spec, or ask an admin to run ${command}`;
      }
      const excess = findQuotaExcess(view, service, spec);
      return (
        excess &&
        `with the previous spec, ${excess}; deploy a working spec, or make room and run ${command}`
      );
    },
  },
};
