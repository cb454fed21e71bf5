/** Prints a deployment as lines for logs and scripts. Released scripts look for these lines. */
import { type Cli, printLine, warn } from "../../../../cli/cli.ts";
import { escapeLine } from "../../../../cli/output/escape.ts";
import { quoteCommand } from "../../../../lib/advice.ts";
import { phaseTexts } from "../../model/rollout-text.ts";
import type { DeploymentJson } from "../../model/stack-plan.ts";
import { type DeployEvent, DeploymentFailure, type Ending, type Renderer } from "./events.ts";
import { formatElapsed, type Summary } from "./summary.ts";

export class PlainRenderer implements Renderer {
  readonly #cli: Pick<Cli, "out" | "err" | "now">;
  readonly #summary: Summary;
  readonly #isQuiet: boolean;
  readonly #serviceTexts = new Map<string, string>();

  constructor(cli: Pick<Cli, "out" | "err" | "now">, summary: Summary, isQuiet: boolean) {
    this.#cli = cli;
    this.#summary = summary;
    this.#isQuiet = isQuiet;
  }

  show(event: DeployEvent): void {
    const cli = this.#cli;
    if (event.kind === "warning") warn(cli, event.line);
    else if (event.kind === "written") {
      for (const line of event.result.Steps.flatMap(describeStep)) printLine(cli, line);
    } else if (event.kind === "url") {
      printLine(cli, `Routing ${event.url} to service ${event.service}`);
    } else if (event.kind === "notes") cli.out.write(event.text);
    else if (!this.#isQuiet) {
      for (const line of this.#describeProgress(event)) printLine(cli, escapeLine(line));
    }
  }

  write(stream: "out" | "err", text: string): void {
    this.#cli[stream].write(text);
  }

  pause(): () => void {
    return () => {};
  }

  finish(ending: Ending): boolean {
    const cli = this.#cli;
    if (ending.kind === "interrupted") warn(cli, escapeLine(ending.advice.text));
    if (ending.kind !== "error" || !(ending.error instanceof DeploymentFailure)) return false;
    const { notes, output, task, service } = ending.error.details;
    const header =
      output.length > 0 ? [`Last output of task ${task?.id} of service ${service}:`] : [];
    const hints = ending.error.advice.actions
      .filter(({ verb, isForbidden }) => verb.endsWith("logs") && !isForbidden)
      .map((action) => `For the full output, run ${quoteCommand(action)}`);
    for (const line of [...notes, ...header, ...output.map((text) => `  ${text}`), ...hints]) {
      warn(cli, escapeLine(line));
    }
    return false;
  }

  #describeProgress(event: DeployEvent): string[] {
    const { stack, written, startedAt, hasChanges } = this.#summary;
    const revision = written?.Revision ?? null;
    switch (event.kind) {
      case "phase":
        return phaseTexts.flatMap(([name, text]) =>
          name === event.name && event.managerTime !== undefined ? text : [],
        );
      case "service": {
        const { name, text } = event.progress;
        if (this.#serviceTexts.get(name) === text) return [];
        this.#serviceTexts.set(name, text);
        return [`${name}: ${text}`];
      }
      case "output":
        return [`${event.label} | ${event.line}`];
      case "remark":
        return [event.text];
      case "outage":
        return event.error === null ? [] : [`Waiting for the manager to answer: ${event.error}`];
      case "failing":
        return [`Revision ${revision} has failed: ${event.message}`];
      case "restoring":
        return [`Returning stack ${stack} to ${event.target}`];
      case "end": {
        const isHeld = event.end === "held";
        const state = isHeld ? "is held" : hasChanges ? "is deployed" : "is up to date";
        const elapsed = formatElapsed(this.#cli.now() - startedAt);
        return [
          ...(revision === null ? [] : [`Revision ${revision} ${state} after ${elapsed}`]),
          `Stack ${stack} ${isHeld ? "has a held update" : "converged"}`,
        ];
      }
      default:
        // A build prints its own lines.
        return [];
    }
  }
}

function describeStep(step: DeploymentJson["Steps"][number]): string[] {
  const { Kind, Name, ID, Action, RunsAgain, RepeatsSteps, IsDeferred, Successors } = step;
  if (Successors)
    return [`Service ${Name} is removed before ${Successors.join(" and ")} gets its data`];
  if (IsDeferred) return [`Service ${Name} is removed once the deployment has succeeded`];
  if (Action === "create") return [`Creating ${Kind} ${Name}`];
  if (Action === "remove") return [`Removing ${Kind} ${Name}`];
  if (Kind !== "service") return Action === "update" ? [`Updating ${Kind} ${Name}`] : [];
  if (Action === "update") return [`Updating service ${Name} (id: ${ID})`];
  if (RepeatsSteps) return [`Service ${Name} is unchanged, and runs its release steps`];
  return [`Service ${Name} is unchanged${RunsAgain ? ", and runs again" : ""}`];
}
