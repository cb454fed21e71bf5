/** Gives a failed deployment one alert, in place of those of the services that it has left in trouble. */

import { command, type Message, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { isVersionAdmitted, listDependencies } from "../../../manager/common/dependencies.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { isHeld } from "../../../manager/common/update-hold.ts";
import { listClaimedHosts } from "../../../model/served-spec.ts";
import { isJob, type Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { findLastAttempt, type LastAttempt } from "../../stacks/control/deployment/history.ts";
import { findStackService } from "../../stacks/control/deployment-steps.ts";
import { findRevisionId, findSettledOutcome } from "../../stacks/control/service-revisions.ts";
import { isAtomic } from "../../stacks/model/deployment.ts";
import { adviseOnFailedTasks, alertRules, type RuleName } from "../model/rules.ts";
import { isExempt } from "./down-services.ts";
import { listTaskValues, scrub } from "./scrub.ts";
import type { Findings } from "./trouble.ts";

/** A completed rollback counts as trouble for this long, so that a new leader also sees it. */
export const rollbackNoticeMs: number = 2 * 60_000;
/** The trouble of a service that begins later than this after a failed deployment is its own. */
const aftermathMs = 15 * 60_000;

export function adviseOnFailedUpdate(service: Service): Message {
  const isRouted = listClaimedHosts(service).length > 0;
  const { name } = service.spec;
  return isRouted ? alertRules.SwarmUpdateRolledBack.advise(name) : adviseOnFailedTasks(name);
}

export class DeploymentTroubles {
  readonly #view: View;
  readonly #now: InstantMs;
  readonly #attempts = new Map<string, LastAttempt>();
  /** The rules that the services of each stack have left to its alert. */
  readonly #rules = new Map<string, Set<RuleName>>();

  constructor(view: View, now: InstantMs) {
    this.#view = view;
    this.#now = now;
  }

  /** Reads the last deployment of a stack. It must precede the other calls for its services. */
  read(stack: string): void {
    const attempt = findLastAttempt(this.#view, stack, this.#now);
    if (attempt !== null) this.#attempts.set(stack, attempt);
  }

  /** Returns true if the service's rollback needs no alert, because its cause has one. */
  explainsRollback(stack: string, service: Service): boolean {
    const { deployment } = this.#attempts.get(stack) ?? {};
    if (!deployment?.members.some(({ name }) => name === service.spec.name)) return false;
    const { result, failure } = deployment;
    const isOwn = result === null || (service.updateStatus?.startedAt ?? 0) <= result.endedAt;
    if (isAtomic(deployment)) return isOwn && (result === null || failure !== null);
    return isOwn && service.updateStatus?.wasHeld === true && this.#needsCulprit(stack, service);
  }

  /** Returns true if the alert of a deployment, or of the service that failed it, takes over these rules. */
  absorb(stack: string, service: Service, rules: readonly RuleName[]): boolean {
    const view = this.#view;
    const { deployment, isUndone } = this.#attempts.get(stack) ?? {};
    const member = deployment?.members.find(({ name }) => name === service.spec.name);
    if (deployment === undefined || member === undefined || rules.length === 0) return false;
    if (member.revisionId !== findRevisionId(view, stack, member.name)) return false;
    // The alert of a failed job has no delay, so it would precede that of the deployment.
    const isRun = isJob(service.spec) && service.job?.scheduledAt === undefined;
    if (isRun && isAtomic(deployment) && (deployment.result === null || isUndone)) return true;
    // A new service may crash for a while, until its deployment has a result.
    const isJudged = isAtomic(deployment) && deployment.result === null && deployment.hold === null;
    if (isJudged && service.release == null && rules.includes("SwarmServiceCrashLoop")) return true;
    if (deployment.failure === null || isUndone) return false;
    const revision = view.table("serviceRevisions").get(member.revisionId ?? "");
    const hasWorked = revision && findSettledOutcome(view, revision) === "deployed";
    if (hasWorked && service.release == null) return false;
    if (!isAtomic(deployment)) {
      // Its old tasks may serve, so only a service that has none needs no alert of its own.
      const isWaiting = isHeld(service, view) || !isVersionAdmitted(service, view);
      return isWaiting && service.previousSpec === null && this.#needsCulprit(stack, service);
    }
    const isRecent = this.#now - (deployment.result?.endedAt ?? this.#now) < aftermathMs;
    const isOpen = view.table("alerts").count("key", deployment.id) > 0;
    if (deployment.failure.isCausedByUser || !(isRecent || isOpen)) return false;
    this.#rules.set(stack, new Set([...(this.#rules.get(stack) ?? []), ...rules]));
    return true;
  }

  addTo(findings: Findings): void {
    for (const [stack, attempt] of this.#attempts) {
      const { id, failure, result, startIndex: specVersion } = attempt.deployment;
      if (failure === null || result === null || failure.isCausedByUser) continue;
      if (!isAtomic(attempt.deployment) || stackExpires(this.#view, stack)) continue;
      const culprit = findStackService(this.#view, stack, failure.serviceName ?? "");
      const own = this.#rules.get(stack);
      const isRecent = Math.abs(this.#now - result.endedAt) < rollbackNoticeMs;
      const isSilent = !isRecent || (culprit !== undefined && isExempt(culprit, this.#view));
      if (own === undefined && (isSilent || !attempt.isUndone)) continue;
      const first = attempt.isUndone ? "SwarmUpdateRolledBack" : "SwarmUpdatePaused";
      const subject = { kind: "stack", id: culprit?.id ?? "", name: stack, stack } as const;
      const describe = () => this.#describe(attempt, culprit);
      const rules = new Set<RuleName>([first, ...(own ?? [])]);
      findings.add(
        id,
        [...rules].map((rule) => ({ rule, subject, specVersion, describe })),
      );
    }
  }

  #needsCulprit(stack: string, service: Service): boolean {
    const name = this.#attempts.get(stack)?.deployment.failure?.serviceName;
    return listDependencies(service, this.#view).some(({ spec }) => spec.name === name);
  }

  #describe({ revision, deployment, isUndone }: LastAttempt, culprit: Service | undefined) {
    const { stack, number, services } = revision;
    const { message = "", error, serviceName } = deployment.failure ?? {};
    const specs = [
      culprit?.spec,
      ...(services ?? []).filter(({ name }) => name === (serviceName ?? name)).slice(0, 10),
    ];
    const values = specs.flatMap((spec) => (spec ? listTaskValues(spec.task, this.#view) : []));
    const detail = error === undefined || message.includes(error) ? "" : `: ${error}`;
    const state = isUndone ? "was undone in all services" : "was not undone";
    const history = say`${command("stack history", stack)} shows the revisions.`;
    const logs = culprit && adviseOnFailedUpdate(culprit);
    return {
      summary: `The deployment of stack ${stack} has failed${serviceName ? ` in service ${serviceName}` : ""}${isUndone ? " and was rolled back" : ""}`,
      cause: `revision ${number} of stack ${stack} ${state}; ${scrub(message + detail, values, this.#view, serviceName)}`,
      advice: say`Correct the cause, and deploy the stack again. ${logs ?? history}`,
    };
  }
}
