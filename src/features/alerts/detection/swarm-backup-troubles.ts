/** Finds the troubles of the swarm's own backups. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { View } from "../../../store/types.ts";
import { getBackupPolicy } from "../../swarm-backups/control/lookup.ts";
import { findBackupProblems } from "../../swarm-backups/control/schedule.ts";
import { findSecret } from "../../volumes/control/backups/jobs.ts";
import { swarmSubject } from "../model/alert.ts";
import { listSecretValues, scrub } from "./scrub.ts";
import type { Findings } from "./trouble.ts";

export function findSwarmBackupTroubles(findings: Findings, view: View, now: InstantMs): void {
  const { failed, overdue } = findBackupProblems(view, now);
  const describe = () => {
    const secret = findSecret(view, getBackupPolicy(view)?.secretName ?? "");
    const cause = [overdue ?? [], failed ?? []].flat().join("; ");
    return { cause: scrub(cause, listSecretValues(secret), view) };
  };
  const rules = [
    ...(failed === null ? [] : (["SwarmBackupFails"] as const)),
    ...(overdue === null ? [] : (["SwarmBackupOverdue"] as const)),
  ];
  findings.add(
    "swarm/backup",
    rules.map((rule) => ({ rule, subject: swarmSubject, describe })),
  );
}
