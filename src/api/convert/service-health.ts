/** Converts the verdict on a service to JSON. */
import { toDiagnosisJson } from "../../model/diagnosis.ts";
import { healthStates, type ServiceHealth } from "../../model/service-health.ts";
import { formatTime } from "./time.ts";

export function writeServiceHealth(health: ServiceHealth): object {
  const { deployment } = health;
  return {
    State: health.state,
    Severity: healthStates[health.state],
    Summary: health.summary,
    Error: health.error ?? "",
    Advice: health.advice ?? "",
    Diagnosis: toDiagnosisJson(health.meaning, health.state),
    ...(health.warning !== undefined && { Warning: health.warning }),
    ...(deployment && {
      Deployment: {
        Stack: deployment.stack ?? "",
        Revision: deployment.revision,
        Outcome: deployment.outcome,
        FailedService: deployment.failedService ?? "",
      },
    }),
    Running: health.running,
    Wanted: health.wanted,
    RecentFailures: health.recentFailures,
    SkippedRuns: health.skippedRuns,
    NextRunAt: health.nextRunAt === null ? null : formatTime(health.nextRunAt),
  };
}
