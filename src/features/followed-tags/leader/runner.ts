/** Looks up the followed tags while this node is the leader, and deploys their new digests. */
import type { LocalNetworks } from "../../../daemon/common/local-networks.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import { after, type Clock, type InstantMs } from "../../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import type { Random } from "../../../lib/random.ts";
import { sortByDependencies } from "../../../model/depends-on.ts";
import type { RegistryCredentials } from "../../../model/registry.ts";
import { readRegistryAuth } from "../../../model/registry-auth.ts";
import type { RegistryLoginSpec } from "../../../model/registry-login.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import { parseReference } from "../../../specs/image/reference.ts";
import type { Store, View } from "../../../store/types.ts";
import { StackDeployer } from "../../stacks/backend/stack-deployer.ts";
import { decideStep, findStackService } from "../../stacks/control/deployment-steps.ts";
import { hasDrifted, listStackRevisions } from "../../stacks/control/stack-revisions.ts";
import {
  type Followers,
  findDueTime,
  findHostedDigest,
  isDeploying,
  listFollowers,
} from "../control/followers.ts";
import { type LookupResult, planMoves, recordLookup } from "../control/moves.ts";

/** How long followers wait before they check again whether a deployment has ended. */
const deploymentPollMs = 5_000;
/** The pause after the store has refused a write, for example without a quorum. */
const storeRetryMs = 30_000;
/** The longest sleep. The wall clock decides when a lookup is due, and may be set meanwhile. */
const sleepMsMax = 3_600_000;

export interface TagRequest {
  readonly tag: string;
  readonly credentials: RegistryCredentials | null;
  readonly logins: readonly RegistryLoginSpec[];
}

export interface FollowerOptions {
  readonly store: Pick<Store, "view" | "watch">;
  /** Writes with the rights of an admin, under the name `followerName`. */
  readonly access: StoreAccess;
  readonly lookUp: (request: TagRequest, signal: AbortSignal) => Promise<string>;
  readonly listRegistryHosts: (view: View) => readonly string[];
  readonly localNetworks: LocalNetworks;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** It is aborted at the end of the term. */
  readonly signal: AbortSignal;
}

/** The followers have changed or become busy since their lookup began. */
class Postponed extends Error {}

export async function followTags(options: FollowerOptions): Promise<void> {
  const { store, clock, log, signal } = options;
  const postponedUntil = new Map<string, InstantMs>();
  while (!signal.aborted) {
    const now = clock.now();
    for (const [key, until] of postponedUntil) {
      if (until <= now || until > after(now, storeRetryMs)) postponedUntil.delete(key);
    }
    const [next] = listFollowers(store.view())
      .map((one) => ({ one, at: postponedUntil.get(one.key) ?? findDueTime(one, now) }))
      .sort((a, b) => a.at - b.at);
    if (next === undefined || next.at > now) {
      await waitForChange(options, next?.at ?? null);
      continue;
    }
    const { key, tag } = next.one;
    try {
      if (isDeploying(store.view(), next.one, now)) throw new Postponed();
      await check(options, next.one);
    } catch (error) {
      if (signal.aborted) return;
      const isPostponed = error instanceof Postponed;
      if (!isPostponed) log.warn({ tag, error: errorMessage(error) }, "following a tag failed");
      postponedUntil.set(key, after(clock.now(), isPostponed ? deploymentPollMs : storeRetryMs));
    }
  }
}

/** Resolves at `at`, at the end of the term, or when the spec of a follower is written. */
function waitForChange({ store, clock, signal }: FollowerOptions, at: InstantMs | null) {
  return new Promise<void>((resolve) => {
    const finish = () => {
      unwatch();
      cancel?.();
      signal.removeEventListener("abort", finish);
      resolve();
    };
    const latest = after(clock.now(), sleepMsMax);
    const cancel = at === null ? null : clock.wakeAt(at < latest ? at : latest, finish);
    const unwatch = store.watch(({ changes }) => {
      const isRelevant = changes.some(
        ({ table, before, after: row }) =>
          table === "services" && before?.specVersion !== row?.specVersion,
      );
      if (isRelevant) finish();
    });
    signal.addEventListener("abort", finish);
  });
}

async function check(options: FollowerOptions, followers: Followers): Promise<void> {
  const { store, access, clock, log, signal } = options;
  const { tag } = followers;
  const moved: Service[] = [];
  let result: LookupResult = { digest: null, moved, error: null };
  try {
    const view = store.view();
    const digest =
      findHostedDigest(view, followers, options.listRegistryHosts(view)) ??
      (await options.lookUp(toRequest(view, followers), signal));
    signal.throwIfAborted();
    result = { ...result, digest };
    await deploy(options, followers, digest, moved);
    if (moved.length > 0) log.info({ tag, digest }, "deploying the new digest of a followed tag");
  } catch (error) {
    signal.throwIfAborted();
    if (!(error instanceof ShoalError)) throw error;
    log.warn({ tag, error: error.message }, "following a tag failed");
    result = { ...result, error: error.message };
  }
  await access.change(tag, (view) => ({
    group: recordLookup(view, reread(view, followers), result, clock.now()),
  }));
}

function toRequest(view: View, { stack, tag, services }: Followers): TagRequest {
  const auth = services.map(({ spec }) => spec.task.container.registryAuth).find(Boolean);
  const host = parseReference(tag).domain.toLowerCase();
  const logins = [...new Set([stack ?? "", ""])].flatMap((owner) => [
    ...view.table("registryLogins").by("key", `${host}/${owner}`),
  ]);
  return { tag, credentials: readRegistryAuth(auth ?? null), logins };
}

function reread(view: View, { key, tag }: Followers): Followers {
  const followers = listFollowers(view).find((one) => one.key === key && one.tag === tag);
  if (followers === undefined) throw new Postponed();
  return followers;
}

/** Adds the services that it writes to `moved`. */
async function deploy(
  options: FollowerOptions,
  followers: Followers,
  digest: string,
  moved: Service[],
): Promise<void> {
  const { access, clock } = options;
  const { stack, tag } = followers;
  const message = `the tag ${tag} has moved to ${digest}`;
  const plan = (view: View) => planMoves(view, reread(view, followers), digest);
  const requireIdle = (view: View) => {
    if (isDeploying(view, reread(view, followers), clock.now())) throw new Postponed();
  };
  const { view: first } = await access.linearizedState();
  const specs = plan(first);
  if (specs.length === 0) return;
  requireIdle(first);
  // A view cannot be read after the next write.
  const rows = specs.flatMap(({ name }) => findStackService(first, null, name) ?? []);
  const deployer = createDeployer(options);
  if (stack === null || listStackRevisions(first, stack).length === 0) {
    // The group is atomic, so the followers move together.
    await access.change(tag, (view) => {
      requireIdle(view);
      const context = deployer.createContext(null);
      const group = plan(view).flatMap((spec) => decideStep(view, toStep(spec), context).group);
      return { group, revisionSource: { message, rollbackTo: null } };
    });
  } else {
    const select = (view: View) => {
      requireIdle(view);
      const steps = sortByDependencies(plan(view)).map(toStep);
      const latest = listStackRevisions(view, stack).at(-1);
      if (steps.length === 0 || latest === undefined) throw new Postponed();
      const file = hasDrifted(view, latest) ? null : latest.file;
      const keptServices = (latest.services ?? []).map(({ name }) => name);
      return { steps, rollbackTo: null, file, imageUpdate: { keptServices } };
    };
    const atomic = { wantsBackup: false };
    await deployer.deploy(stack, select, { ifUnchanged: null, message, atomic });
  }
  moved.push(...rows);
}

function toStep(spec: ServiceSpec) {
  return { kind: "service", name: spec.name, spec, origin: "update" } as const;
}

function createDeployer({ access, clock, random, localNetworks }: FollowerOptions): StackDeployer {
  return new StackDeployer({
    store: access,
    clock,
    random,
    localNetworks,
    networks: {
      create: () => Promise.reject(failure("internal", "a new digest needs no network")),
    },
    // Nobody would read the warnings.
    review: () => async () => [],
  });
}
