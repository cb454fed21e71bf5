/** The document of `--format json`. docs/reference/json-output.md describes it. */

import { UnconfirmedLosses } from "../../../../cli/losses.ts";
import { type MessageJson, toMessageJson } from "../../../../cli/output/json-error.ts";
import { errorAdvice, ShoalError } from "../../../../lib/errors.ts";
import type { LossJson } from "../../model/loss.ts";
import type { PlanAction } from "../../model/stack-plan.ts";
import { DeploymentFailure, type Ending, type PhaseKind } from "./events.ts";
import type { Summary } from "./summary.ts";

export interface ReportJson {
  readonly Stack: string | null;
  readonly Revision: number | null;
  readonly RollbackTo: number | null;
  readonly Outcome:
    | "deployed"
    | "held"
    | "detached"
    | "failed"
    | "rolled-back"
    | "unknown"
    | "interrupted";
  readonly StartedAt: string;
  readonly DurationMs: number;
  readonly Phases: readonly {
    readonly Name: PhaseKind;
    readonly Images: readonly string[];
    readonly StartedAt: string;
    readonly DurationMs: number;
    readonly HasFailed: boolean;
  }[];
  readonly Services: readonly {
    readonly Name: string;
    readonly Action: PlanAction;
    readonly State: "converged" | "pending" | "held" | "failed" | null;
    readonly Status: string | null;
  }[];
  readonly URLs: readonly { readonly URL: string; readonly Service: string }[];
  readonly Warnings: readonly MessageJson[];
  readonly Error: ErrorJson | null;
}

interface ErrorJson extends MessageJson {
  readonly Service: string | null;
  readonly Task: { readonly ID: string; readonly ExitCode: number | null } | null;
  readonly Output: readonly string[];
  readonly Losses: readonly LossJson[];
}

const states = { done: "converged", open: "pending", failed: "failed" } as const;

export function toReportJson(summary: Summary, ending: Ending, now: number): ReportJson {
  const { stack, written, startedAt, phases, services, urls, warnings } = summary;
  const error = toErrorJson(summary, ending);
  return {
    Stack: stack,
    Revision: written?.Revision ?? null,
    RollbackTo: written?.RollbackTo ?? null,
    Outcome: getOutcome(summary, ending),
    StartedAt: new Date(startedAt).toISOString(),
    DurationMs: Math.round(now - startedAt),
    Phases: phases.map((phase) => ({
      Name: phase.name,
      Images: phase.images,
      StartedAt: new Date(phase.startedAt).toISOString(),
      DurationMs: Math.round((phase.endedAt ?? now) - phase.startedAt),
      HasFailed: phase.hasFailed,
    })),
    Services: [...services].map(([Name, { step, progress }]) => ({
      Name,
      Action: step?.Action ?? "none",
      State: progress && (progress.isHeld ? "held" : states[progress.state]),
      Status: progress?.text ?? null,
    })),
    URLs: urls.map(({ url, service }) => ({ URL: url, Service: service })),
    Warnings: warnings.map((warning) => toMessageJson(warning, "plan-warning")),
    Error: error,
  };
}

function getOutcome({ end, phases, written }: Summary, ending: Ending): ReportJson["Outcome"] {
  if (ending.kind === "interrupted") return "interrupted";
  if (ending.kind === "success")
    return end === null ? "detached" : end === "held" ? end : "deployed";
  const { error } = ending;
  if (error instanceof DeploymentFailure && error.details.undoing !== null) {
    return error.details.undoing.revision === null ? "failed" : "rolled-back";
  }
  const isSent = written !== null || phases.some(({ name }) => name === "write");
  const isUnanswered = !(error instanceof ShoalError) || error.code === "unavailable";
  return isSent && isUnanswered ? "unknown" : "failed";
}

function toErrorJson({ phases }: Summary, ending: Ending): ErrorJson | null {
  if (ending.kind === "success") return null;
  const error = ending.kind === "error" ? ending.error : null;
  const advice = ending.kind === "error" ? errorAdvice(error) : ending.advice;
  const details = error instanceof DeploymentFailure ? error.details : null;
  const build = phases.findLast(({ name, hasFailed }) => name === "build" && hasFailed);
  const unbuilt = advice.code === "build-failed" ? advice.objects : [];
  return {
    ...toMessageJson(advice, error instanceof ShoalError ? error.code : "internal"),
    Service: details?.service ?? unbuilt.find(({ kind }) => kind === "service")?.name ?? null,
    Task: details?.task ? { ID: details.task.id, ExitCode: details.task.exitCode } : null,
    Output: details?.output ?? build?.output ?? [],
    Losses: error instanceof UnconfirmedLosses ? error.losses : [],
  };
}
