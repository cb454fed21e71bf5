/** Finds the services that follow a tag, and decides when the leader looks the tag up. */
import { after, type InstantMs } from "../../../lib/clock.ts";
import { ShoalError } from "../../../lib/errors.ts";
import { isOnTrial } from "../../../manager/control/rollback-target.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Service } from "../../../model/service.ts";
import {
  familiarReference,
  parseReference,
  withDefaultTag,
} from "../../../specs/image/reference.ts";
import type { View } from "../../../store/types.ts";
import { findNameOwner } from "../../access/control/image-names.ts";
import { getStack } from "../../access/model/user.ts";
import { isRollingOut } from "../../stacks/control/deployment/judge.ts";
import { readDeployment } from "../../stacks/control/deployment/records.ts";
import { listStackRevisions } from "../../stacks/control/stack-revisions.ts";
import { writingPauseMsMax } from "../../stacks/model/deployment.ts";
import { isActivePhase, toRollout } from "../../stacks/model/rollout.ts";
import type { FollowedTag } from "../model/followed-tag.ts";

/** The time after a failed lookup at which it is repeated, unless the interval is shorter. */
const retryMs: number = 15 * 60_000;

/** The services of a stack that follow the same tag, or one service outside the stacks. */
export interface Followers {
  readonly key: string;
  readonly stack: string | null;
  readonly tag: string;
  readonly services: readonly Service[];
}

/** Splits an image reference. Returns null if it has no tag to follow, as with a digest or an ID alone. */
export function splitImage(
  image: string,
): { readonly tag: string; readonly digest: string | null } | null {
  if (/^sha256:[0-9a-f]+$/.test(image)) return null;
  try {
    const reference = withDefaultTag(parseReference(image));
    if (reference.tag === null) return null;
    return { tag: familiarReference({ ...reference, digest: null }), digest: reference.digest };
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return null;
  }
}

export function listFollowers(view: View): readonly Followers[] {
  const groups = new Map<string, Followers & { readonly services: Service[] }>();
  for (const service of view.table("services").by("followsTag", "yes")) {
    const tag = splitImage(service.spec.task.container.image)?.tag;
    if (tag === undefined) continue;
    const stack = getStack(service.spec.labels) || null;
    const key = JSON.stringify([stack, stack === null ? service.id : tag]);
    const group = groups.get(key) ?? { key, stack, tag, services: [] };
    group.services.push(service);
    groups.set(key, group);
  }
  return [...groups.values()];
}

/** Returns the record of the tag that the service follows now. */
export function readFollowedTag({ spec, followedTag }: Service): FollowedTag | undefined {
  const isCurrent = followedTag?.tag === splitImage(spec.task.container.image)?.tag;
  return isCurrent ? followedTag : undefined;
}

/** Returns the time of the next lookup, which the follower with the shortest interval decides. */
export function findDueTime({ services }: Followers, now: InstantMs): InstantMs {
  const times = services.map((service) => {
    const intervalMs = readLabel(shoalLabels.pullPolicy, service.spec.labels) ?? 0;
    const record = readFollowedTag(service);
    const since = record?.checkedAt ?? service.meta.createdAt;
    // The clock has been set back, which must not postpone the lookup by more than an interval.
    if (since > after(now, intervalMs)) return now;
    return after(since, record?.failure ? Math.min(retryMs, intervalMs) : intervalMs);
  });
  return Math.min(...times) as InstantMs;
}

/** Returns whether a deployment or an update is in progress, which a new digest must not replace. */
export function isDeploying(view: View, { stack, services }: Followers, now: InstantMs): boolean {
  const latest = stack === null ? undefined : listStackRevisions(view, stack).at(-1);
  if (latest && isActivePhase(toRollout(readDeployment(view, latest, now))?.phase)) return true;
  if (latest?.state === "incomplete" && after(latest.meta.updatedAt, writingPauseMsMax) > now) {
    return true;
  }
  const affected = stack === null ? services : [...view.table("services").by("stack", stack)];
  return affected.some(
    (service) =>
      service.isUpdatePaused === true || isOnTrial(service) || isRollingOut(view, service),
  );
}

/** Returns the digest of a stack's own tag in the built-in registry, for which it needs no login. */
export function findHostedDigest(
  view: View,
  { stack, tag }: Followers,
  registryHosts: readonly string[],
): string | null {
  const reference = parseReference(tag);
  if (!registryHosts.includes(reference.domain)) return null;
  if (findNameOwner(view, tag, registryHosts) !== stack) return null;
  const [row] = view.table("hostedManifests").by("tag", `${reference.path}:${reference.tag}`);
  return row?.digest ?? null;
}
