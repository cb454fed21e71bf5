/** Decides which followers move to the digest that a lookup has found, and records the result. */
import type { InstantMs } from "../../../lib/clock.ts";
import { findLabel, shoalLabels } from "../../../model/labels.ts";
import {
  formatReleaseSteps,
  type ReleaseStep,
  releaseSteps,
} from "../../../model/release-steps.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { listServiceRevisions } from "../../stacks/control/service-revisions.ts";
import { type FollowedTag, rejectedDigestsMax } from "../model/followed-tag.ts";
import { type Followers, readFollowedTag, splitImage } from "./followers.ts";

/** The author of the leader's revisions. It is not a valid user name. */
export const followerName = "pull policy";
/** The maximum length of a stored error, in characters. */
const messageLengthMax = 512;

/** Returns the new specs. It is empty if one of the followers has rejected the digest. */
export function planMoves(
  view: View,
  { tag, services }: Followers,
  digest: string,
): readonly ServiceSpec[] {
  if (services.some((service) => listRejected(view, service, tag).includes(digest))) return [];
  return services
    .filter(({ spec }) => getDigest(spec, tag) !== digest)
    .map(({ spec }) => withDigest(spec, tag, digest));
}

export interface LookupResult {
  /** Null if the lookup has failed. */
  readonly digest: string | null;
  /** The rows of the followers that the leader has moved, from before the move. */
  readonly moved: readonly Service[];
  readonly error: string | null;
}

export function recordLookup(
  view: View,
  { tag, services }: Followers,
  { digest, moved, error }: LookupResult,
  now: InstantMs,
): ActionGroup {
  return services.map((service) => {
    const before = moved.find(({ id }) => id === service.id);
    const { failure = null, digest: lastDigest = null } = readFollowedTag(service) ?? {};
    const followedTag: FollowedTag = {
      tag,
      checkedAt: now,
      digest: digest ?? lastDigest,
      move: before && digest !== null ? { from: getDigest(before.spec, tag), to: digest } : null,
      rejected: listRejected(view, service, tag),
      failure:
        error === null
          ? null
          : {
              since: failure?.since ?? now,
              count: (failure?.count ?? 0) + 1,
              message: error.slice(0, messageLengthMax),
            },
    };
    return updateRow("services", service, { followedTag });
  });
}

/**
 * Lists the digests from which the service has returned, after a failure or at a user's request.
 * The history shows them also if a user has deployed them, or the leader has changed meanwhile.
 */
function listRejected(view: View, service: Service, tag: string): readonly string[] {
  const current = getDigest(service.spec, tag);
  const { rejected = [], move = null } = readFollowedTag(service) ?? {};
  const revisions = listServiceRevisions(view, service.id);
  const digests = revisions.map(({ spec }) => getDigest(spec, tag));
  const left = digests.filter((digest, index) => {
    const next = revisions[index + 1];
    // An automatic rollback changes the spec without a revision.
    if (next === undefined) return true;
    const nextDigest = getDigest(next.spec, tag);
    if (nextDigest === digest) return false;
    if (["rolled back", "failed", "paused"].includes(next.previousOutcome ?? "")) return true;
    const isReturn = nextDigest !== null && digests.slice(0, index).includes(nextDigest);
    return isReturn && next.user !== followerName;
  });
  const undone = move !== null && move.from === current ? [move.to] : [];
  return [...new Set([...rejected, ...left, ...undone])]
    .flatMap((digest) => (digest === null || digest === current ? [] : digest))
    .slice(-rejectedDigestsMax);
}

function getDigest({ task }: ServiceSpec, tag: string): string | null {
  const image = splitImage(task.container.image);
  return image?.tag === tag ? image.digest : null;
}

/** A release step that names the same tag moves too, because it belongs to the same version. */
function withDigest(spec: ServiceSpec, tag: string, digest: string): ServiceSpec {
  const image = `${tag}@${digest}`;
  const hasTag = (step: ReleaseStep) => splitImage(step.image ?? "")?.tag === tag;
  const labels = Object.entries(spec.labels).map(([key, text]) => {
    if (findLabel(key) !== shoalLabels.preStart) return [key, text];
    const steps = releaseSteps.parse(text) ?? [];
    const moved = steps.map((step) => (hasTag(step) ? { ...step, image } : step));
    return [key, steps.some(hasTag) ? formatReleaseSteps(moved) : text];
  });
  const task = { ...spec.task, container: { ...spec.task.container, image } };
  return { ...spec, labels: Object.fromEntries(labels), task };
}
