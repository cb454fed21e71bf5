/** Decides the state of a stack. Its services can all be healthy although its deployment has failed. */
import { phaseTexts } from "../../features/stacks/model/rollout-text.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import type { HealthSeverity, HealthState } from "../../model/service-health.ts";
import type { Overview, RouteRow } from "./overview.ts";

export interface StackHealth {
  readonly severity: HealthSeverity;
  /** The text of a badge, such as `healthy` or `partly rolled back`. */
  readonly state: string;
  /** Sentences that explain the state. A healthy stack has none. */
  readonly reasons: readonly string[];
}

const severities: readonly HealthSeverity[] = ["problem", "notice", "ok"];

/** `revisions` is the stack's history, oldest first. Only the last two are read. */
export function judgeStack(
  name: string,
  { services, health, routes }: Pick<Overview, "services" | "health" | "routes">,
  revisions: readonly RevisionJson[],
): StackHealth {
  const verdicts = Object.values(services).flatMap((service) => {
    const verdict = service.stack === name ? health[service.id] : undefined;
    return verdict === undefined ? [] : { ...verdict, name: service.name };
  });
  // While a deployment runs, the list of services shows its progress.
  const isDeploying = revisions.at(-1)?.Outcome === "updating";
  const isProgress = (state: HealthState) =>
    isDeploying && ["starting", "updating"].includes(state);
  const findings = [
    ...judgeDeployment(revisions),
    ...verdicts
      .filter(({ severity, state }) => severity !== "ok" && !isProgress(state))
      .flatMap(({ name, severity, state, summary }) =>
        finding(severity, state.replaceAll("-", " "), `${name}: ${summary}`),
      ),
    ...Object.values(routes)
      .filter(({ stack, state }) => stack === name && state !== "serving")
      .flatMap((route) => {
        const state = route.isStarting ? "starting" : `route ${route.state}`;
        return finding(judgeRoute(route), state, `${route.name}: ${route.reason}`);
      }),
  ].sort((a, b) => severities.indexOf(a.severity) - severities.indexOf(b.severity));
  const [worst] = findings;
  if (worst !== undefined) return { ...worst, reasons: findings.flatMap(({ reasons }) => reasons) };
  const find = (wanted: HealthState) => verdicts.find(({ state }) => state === wanted);
  const usual = find("healthy") ?? find("sleeping") ?? verdicts[0];
  if (usual === undefined) return { severity: "notice", state: "unknown", reasons: [] };
  return { severity: "ok", state: usual.state.replaceAll("-", " "), reasons: [] };
}

export function judgeRoute({ state, isStarting }: RouteRow): HealthSeverity {
  if (state === "serving") return "ok";
  return state === "waiting" && !isStarting ? "problem" : "notice";
}

function finding(severity: HealthSeverity, state: string, reason: string): StackHealth[] {
  return [{ severity, state, reasons: [reason.trim()] }];
}

function judgeDeployment(revisions: readonly RevisionJson[]): StackHealth[] {
  const [previous, latest] = [revisions.at(-2), revisions.at(-1)];
  if (latest === undefined) return [];
  const { Revision, Rollout: rollout, Outcome, Details, Advice = "" } = latest;
  if (rollout?.IsRestoration) {
    const [subject, cause] = [
      `Revision ${Revision - 1}`,
      previous?.Rollout?.Message || "it failed",
    ];
    if (rollout.RestoreError !== "" || Outcome === "failed") {
      const error = rollout.RestoreError && ` (${rollout.RestoreError})`;
      return finding(
        "problem",
        "rollback failed",
        `${subject} could not be undone${error}: ${cause}`,
      );
    }
    if (Outcome === "updating")
      return finding("notice", "rolling back", `${subject} is being undone: ${cause}`);
    if (Outcome === "deployed")
      return finding("notice", "rolled back", `${subject} was undone: ${cause}`);
  }
  const describe = (text: string) =>
    `Revision ${Revision} ${text}${Details && ` (${Details})`}. ${Advice}`;
  switch (Outcome) {
    case "updating": {
      if (latest.RollbackTo !== null) {
        const text = describe(`returns the stack to revision ${latest.RollbackTo}`);
        return finding("notice", "rolling back", text);
      }
      const [, activity] = phaseTexts.find(([phase]) => phase === rollout?.Phase) ?? [];
      return finding(
        "notice",
        "deploying",
        describe(`is being deployed${activity ? `: ${activity}` : ""}`),
      );
    }
    case "incomplete":
      return finding("notice", Outcome, describe("has not been applied to all services"));
    case "rolled back":
      return finding(Advice === "" ? "notice" : "problem", Outcome, describe("was rolled back"));
    case "partly rolled back":
      return finding("problem", Outcome, describe("has failed and was only partly rolled back"));
    case "failing":
      return finding("problem", "deployment failing", describe("is failing"));
    case "paused":
      return finding("problem", "deployment paused", describe("is paused"));
    case "failed":
      return finding("problem", "deployment failed", describe("has failed"));
    default:
      return [];
  }
}
