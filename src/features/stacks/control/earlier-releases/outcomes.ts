/** Judges the revisions of a stack that have no row of a deployment, from the outcomes of their services. */

import type { InstantMs } from "../../../../lib/clock.ts";
import { differsOnlyInScale } from "../../../../manager/control/rollback-target.ts";
import { findCheckJob } from "../../../../model/canary.ts";
import { isJob } from "../../../../model/service.ts";
import type { View } from "../../../../store/types.ts";
import type { RevisionOutcome } from "../../model/deployment.ts";
import type {
  ArchivedSpec,
  ServiceOutcomes,
  ServiceRevision,
  StackRevision,
} from "../../model/revision.ts";
import { getWrittenMeta } from "../../model/revision.ts";
import { isActivePhase } from "../../model/rollout.ts";
import { findStackService } from "../deployment-steps.ts";
import { judgeVersion, listServiceRevisions } from "../service-revisions.ts";

interface StackOutcome {
  readonly outcome: RevisionOutcome;
  /** The services that the deployment changed, and all others that are not `deployed`. */
  readonly services: ServiceOutcomes;
}

/** The outcomes of services that determine the outcome of their stack, most important first. */
const notableOutcomes = ["failed", "paused", "updating", "superseded"] as const;

/** `revisions` are those of its stack, oldest first. */
export function judgeRevision(
  view: View,
  revisions: readonly StackRevision[],
  revision: StackRevision,
  now: InstantMs,
): StackOutcome {
  const index = revisions.findIndex(({ number }) => number === revision.number);
  const next = revisions[index + 1];
  if (next === undefined) {
    return withRollout(judgeLatestRevision(view, revision, revisions[index - 1], now), revision);
  }
  const isLeft =
    next.rollbackTo === null ? next.isAbort === true : next.rollbackTo !== revision.number;
  const isUndone = isLeft && next.previousOutcome !== "deployed";
  if (isUndone && next.state === "written" && revision.state === "written") {
    return { outcome: "rolled back", services: [] };
  }
  return { outcome: next.previousOutcome ?? "superseded", services: next.previousServices ?? [] };
}

/** Returns the fields in which the next revision keeps the outcome of the last of `revisions`. */
export function describePreviousRevision(
  view: View,
  revisions: readonly StackRevision[],
  now: InstantMs,
): Partial<Pick<StackRevision, "previousOutcome" | "previousServices">> {
  const latest = revisions.at(-1);
  if (latest === undefined) return {};
  const { outcome, services } = judgeRevision(view, revisions, latest, now);
  const end = (one: RevisionOutcome) => (one === "updating" ? "superseded" : one);
  const previousServices = services.map(({ name, outcome }) => ({ name, outcome: end(outcome) }));
  const isExplained = outcome !== "deployed" && services.length > 0;
  return { previousOutcome: end(outcome), ...(isExplained && { previousServices }) };
}

/** The leader's verdict on an atomic deployment can precede or outweigh those of its services. */
function withRollout(judged: StackOutcome, { rollout, isAbort }: StackRevision): StackOutcome {
  const phase = rollout?.phase;
  if (phase === "failing" || phase === "failed") return { ...judged, outcome: "failed" };
  // Its tasks have worked, so a later crash does not make an older revision the last good one.
  if (phase === "succeeded" && !isAbort && judged.outcome === "failed") {
    return { outcome: "deployed", services: [] };
  }
  return isActivePhase(phase) ? { ...judged, outcome: "updating" } : judged;
}

function judgeLatestRevision(
  view: View,
  revision: StackRevision,
  previous: StackRevision | undefined,
  now: InstantMs,
): StackOutcome {
  if (revision.state !== "written") return { outcome: revision.state, services: [] };
  const specs = revision.services ?? [];
  const jobs = new Map(specs.filter(isJob).map(({ name }) => [name.toLowerCase(), name]));
  const checkJobs = new Set(
    specs.map(({ labels }) => findCheckJob(labels, (name) => jobs.get(name))),
  );
  const judged = specs.map((archived) => judgeService(view, revision, archived, now));
  // A service that was already failing does not count against a deployment of other services.
  const repeatsFailure =
    revision.previousOutcome === "failed" && judged.every(({ isChanged }) => !isChanged);
  const services = judged.flatMap(({ name, outcome, isChanged }) => {
    // A check job also runs without canaries, and is expected to fail then.
    const isExcused = checkJobs.has(name) || !(isChanged || repeatsFailure);
    if (outcome === "failed" && isExcused) return [];
    return isChanged || outcome !== "deployed" ? [{ name, outcome }] : [];
  });
  const outcomes = new Set(services.map(({ outcome }) => outcome));
  if (outcomes.has("rolled back")) {
    const isWhole = outcomes.size === 1 && !hasPruned(revision, previous);
    return { outcome: isWhole ? "rolled back" : "partly rolled back", services };
  }
  return { outcome: notableOutcomes.find((one) => outcomes.has(one)) ?? "deployed", services };
}

function judgeService(view: View, revision: StackRevision, archived: ArchivedSpec, now: InstantMs) {
  const { name } = archived;
  const service = findStackService(view, revision.stack, name);
  if (service === undefined) return { name, outcome: "deployed", isChanged: false } as const;
  const history = listServiceRevisions(view, service.id);
  const isLater = (row: ServiceRevision) =>
    getWrittenMeta(row).version > getWrittenMeta(revision).version;
  const [own, next] = [history.findLast((row) => !isLater(row)), history.find(isLater)];
  const isChanged =
    own !== undefined && getWrittenMeta(own).version > (revision.meta.createdVersion ?? 0);
  if (next === undefined) {
    return { name, outcome: judgeVersion(view, service, archived, now), isChanged };
  }
  // A later change has stored the outcome. It concerns another spec if the managers had restored one.
  const isSameSpec = own !== undefined && differsOnlyInScale(own.spec, archived);
  return { name, outcome: (isSameSpec && next.previousOutcome) || "deployed", isChanged };
}

function hasPruned({ services, otherServices }: StackRevision, previous?: StackRevision): boolean {
  const kept = new Set([...(services ?? []).map(({ name }) => name), ...otherServices]);
  return (previous?.services ?? []).some(({ name }) => !kept.has(name));
}
