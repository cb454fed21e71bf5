/**
 * Fetches the images of tasks from a registry or another node (moby
 * daemon/cluster/executor/container/adapter.go).
 */

import { isDiskFull } from "../../io/files/disk-full.ts";
import { abortable } from "../../lib/abortable.ts";
import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Image } from "../../model/image.ts";
import { readRegistryAuth } from "../../model/registry-auth.ts";
import type { RegistryLoginSpec } from "../../model/registry-login.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { isFromRegistry } from "../../specs/image/origin.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  type Reference,
  withDefaultTag,
} from "../../specs/image/reference.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import { isShortImageId } from "../../specs/image/retention.ts";
import { getTagTime } from "../../specs/image/tag-meaning.ts";
import type { PullOwner, TaskImages } from "../../specs/image/task-images.ts";
import type { LoginsRequest } from "../../wire/registry-logins.ts";
import type { NamedImage } from "../../wire/session.ts";
import type { RegistryClient } from "../registry-client/client.ts";
import { RateLimited, UnknownImage } from "../registry-client/errors.ts";
import { localLookupMs, lookupMs } from "../registry-client/limits.ts";
import { type LoginOptions, LoginsUnavailable, tryLogins } from "../registry-client/logins.ts";
import { Repository } from "../registry-client/repository.ts";

/**
 * How long a successful image check stays valid. This avoids repeated pulls, because the tasks of a
 * service arrive together.
 */
const checkValidityMs = 10_000;
/** Minimum interval between progress reports for a pull. */
const progressIntervalMs = 5_000;

type Container = Parameters<TaskImages["fetch"]>[0];
type ReportProgress = (message: string) => void;

export interface TaskImagesOptions {
  readonly images: ImageStore;
  readonly client: RegistryClient;
  /**
   * Yields the other nodes that have the image pinned by `digest`, each with the digest to request
   * from that node.
   */
  readonly peers: (
    digest: string,
    signal: AbortSignal,
  ) => AsyncIterable<{ readonly digest: string; readonly source: BlobSource }>;
  /** Like `peers`, but begins with the nodes in this node's zone that have `image`. */
  readonly nearPeers?: (image: string) => TaskImagesOptions["peers"];
  /** Returns the nodes that have run an image, in the form of `peers`, or null if there is none. */
  readonly holders?: (image: string) => Promise<TaskImagesOptions["peers"] | null>;
  /** Looks up an image by name on the managers, for this node's platform. */
  readonly named: (name: string, signal: AbortSignal) => Promise<NamedImage | null>;
  /** Requests the stored registry logins for a pull from the managers. */
  readonly logins?: (request: LoginsRequest) => Promise<readonly RegistryLoginSpec[]>;
  /** Returns a source that pulls through a manager, if `error` shows that this node needs one. */
  readonly relay?: (request: LoginsRequest, error: unknown) => BlobSource | null;
  readonly clock: Clock;
  readonly log: Log;
}

export function createTaskImages(options: TaskImagesOptions): TaskImages {
  const { images, client, log } = options;
  const clock = monotonic(options.clock);
  /**
   * The pulls in flight. Tasks that need the same image with the same credentials share one pull.
   */
  const pullsInFlight = new Map<string, Promise<unknown>>();
  const checkedAt = new Map<string, InstantMs>();
  /** A name such as `db` is also the prefix of IDs, with which a task could guess another stack's image. */
  const find = (reference: string) => {
    const image = images.find(reference);
    const isGuess = isShortImageId(reference) && !image?.tags.includes(`${reference}:latest`);
    return isGuess ? null : image;
  };

  /**
   * Returns "stale" if the task will run a local copy that could not be checked against its
   * registry.
   */
  async function pull(
    container: Container,
    report: ReportProgress,
    signal: AbortSignal,
    owner: PullOwner | undefined,
  ): Promise<"current" | "stale"> {
    const reference = withDefaultTag(parseReference(container.image));
    const name = familiarReference({ ...reference, digest: null, tag: reference.tag });
    const existedLocally = find(container.image) !== null;
    if (!existedLocally) report(`pulling ${name}`);
    const peers = options.nearPeers?.(container.image) ?? options.peers;
    const peerError = existedLocally
      ? ""
      : await fetchFromNodes({ ...options, peers }, reference, null, report, signal);
    const localImage = find(container.image);
    const isLocalOnly = localImage !== null && !isFromRegistry(localImage, reference);
    // A manager's copy of a registry tag may be outdated, so in that case the registry is queried
    // as well.
    if (peerError === null && (reference.digest !== null || isLocalOnly)) return "current";
    if (isLocalOnly && (client.isUnreachable(reference.domain) || isOfficialName(reference))) {
      await fetchFromNodes({ ...options, peers }, reference, localImage, report, signal);
      return "current";
    }
    const logins: LoginOptions = {
      credentials: readRegistryAuth(container.registryAuth),
      findLogins: () => findLogins(options, container.image, owner, signal),
      openRepository: (credentials) => new Repository(client, reference, credentials, images),
      signal,
    };
    const pullFromRegistry = async (manifestTimeoutMs: number | null) => {
      const pullFrom = (source: BlobSource) =>
        pullFromSource(
          options,
          familiarReference(reference),
          { source, manifestTimeoutMs },
          report,
          signal,
        );
      try {
        await tryLogins(logins, pullFrom);
      } catch (error) {
        const relay =
          owner &&
          options.relay?.({ kind: owner.kind, id: owner.id, image: container.image }, error);
        if (!relay) throw error;
        await pullFrom(relay).catch((relayError: unknown) => {
          if (!(relayError instanceof ShoalError)) throw relayError;
          throw failure(
            "unavailable",
            `${errorMessage(error)}; through a manager: ${relayError.message}`,
            relayError,
          );
        });
      }
    };
    try {
      if (localImage === null) {
        await pullMissingImage(options, container.image, pullFromRegistry, report, signal);
      } else {
        const isWaitShort = isLocalOnly || client.isUnreachable(reference.domain);
        await pullFromRegistry(isWaitShort ? localLookupMs : lookupMs);
      }
      return "current";
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof ShoalError)) throw error;
      if (error instanceof LoginsUnavailable) {
        if (localImage === null) throw error;
      } else if (error.code === "unavailable" && !(error instanceof RateLimited)) {
        client.markUnreachable(reference.domain);
      }
      if (localImage === null) {
        const reason = `registry: ${error.message}; nodes: ${peerError}`;
        throw failure("not-found", `No such image: ${name} (${reason})`, error);
      }
      // As in dockerd, the task starts with the node's copy, so that a registry outage does not stop services.
      const fields = { image: name, error: error.message };
      if (isLocalOnly) log.debug(fields, "the registry has no newer image");
      else {
        log.warn(fields, "pulling the image failed; using the node's copy, which may be outdated");
        report(`pulling ${name} failed, using the node's copy: ${error.message}`);
      }
      if (existedLocally)
        await fetchFromNodes({ ...options, peers }, reference, localImage, report, signal);
      return isLocalOnly ? "current" : "stale";
    }
  }

  return {
    async fetch(container, report, signal, owner) {
      const { image, registryAuth } = container;
      const isPinned = /^[0-9a-f]{64}$|sha256:/.test(image);
      if (isPinned && find(image) !== null) return;
      if (/^(?:sha256:)?[0-9a-f]{64}$/.test(image)) {
        throw failure("not-found", `No such image: ${image}`);
      }
      const key = JSON.stringify([image, registryAuth, owner?.scope]);
      for (;;) {
        const isRecentlyChecked =
          clock.now() < after(checkedAt.get(key) ?? (0 as InstantMs), checkValidityMs);
        if (isRecentlyChecked && find(image) !== null) return;
        const otherPull = pullsInFlight.get(key);
        if (otherPull === undefined) break;
        const pullError = await abortable(
          otherPull.then(
            () => null,
            (error: unknown) => error,
          ),
          signal,
        );
        // If the other pull was aborted because its task was stopped, this task takes over.
        if (pullError instanceof ShoalError) throw pullError;
        if (pullError === null && find(image) !== null) return;
      }
      const ownPull = pull(container, report, signal, owner);
      pullsInFlight.set(key, ownPull);
      try {
        if ((await ownPull) === "current") checkedAt.set(key, clock.now());
      } finally {
        pullsInFlight.delete(key);
        for (const [oldKey, checkTime] of checkedAt)
          if (clock.now() > after(checkTime, checkValidityMs)) checkedAt.delete(oldKey);
      }
    },
  };
}

/**
 * Pulls an image that neither this node nor a manager has. If its registry is gone or does not
 * respond promptly, a node that has run the image serves it. This requires a digest, because a
 * worker must not decide what a tag means for other nodes.
 */
async function pullMissingImage(
  options: TaskImagesOptions,
  image: string,
  pullFromRegistry: (manifestTimeoutMs: number | null) => Promise<void>,
  report: ReportProgress,
  signal: AbortSignal,
): Promise<void> {
  const reference = withDefaultTag(parseReference(image));
  const lookup = reference.digest === null ? undefined : options.holders?.(image);
  const peers = lookup === undefined ? null : await abortable(lookup, signal);
  if (peers === null) return await pullFromRegistry(null);
  try {
    await pullFromRegistry(localLookupMs);
  } catch (error) {
    signal.throwIfAborted();
    const isGone =
      error instanceof UnknownImage ||
      (error instanceof ShoalError && error.code === "unavailable");
    if (!isGone) throw error;
    const problem = await fetchFromNodes({ ...options, peers }, reference, null, report, signal);
    if (problem === null) return;
    options.log.warn(
      { image, error: problem },
      "the nodes that have run the image did not serve it",
    );
    await pullFromRegistry(null);
  }
}

async function findLogins(
  { logins }: TaskImagesOptions,
  image: string,
  owner: PullOwner | undefined,
  signal: AbortSignal,
): Promise<readonly RegistryLoginSpec[]> {
  if (logins === undefined || owner === undefined) return [];
  return await abortable(logins({ kind: owner.kind, id: owner.id, image }), signal);
}

/**
 * Fetches the image from another node, unless `localImage` is at least as new. Returns null on
 * success, or the reason for the failure.
 */
async function fetchFromNodes(
  options: TaskImagesOptions,
  reference: Reference,
  localImage: Image | null,
  report: ReportProgress,
  signal: AbortSignal,
): Promise<string | null> {
  const { peers, named: findByName, log } = options;
  const name = familiarReference(reference);
  const namedImage = reference.digest === null ? await findByName(name, signal) : null;
  const pinnedDigest = reference.digest ?? namedImage?.id;
  if (pinnedDigest === undefined) return "no manager has it";
  if (localImage !== null && !isOutdated(localImage, reference, namedImage)) return null;
  let reason = `no node has ${pinnedDigest}`;
  for await (const { digest, source } of peers(pinnedDigest, signal)) {
    try {
      if (reference.digest !== null) {
        await pullFromSource(
          options,
          `${familiarName(reference)}@${digest}`,
          { source, isOwn: true },
          report,
          signal,
        );
      } else {
        const taggedSource: BlobSource = {
          manifest: (_tag, abortSignal) => source.manifest(digest, abortSignal),
          blob: (descriptor, offset, abortSignal) => source.blob(descriptor, offset, abortSignal),
        };
        await pullFromSource(
          options,
          name,
          { source: taggedSource, isOwn: namedImage?.isOwn === true },
          report,
          signal,
        );
      }
      return null;
    } catch (error) {
      signal.throwIfAborted();
      reason = errorMessage(error);
      log.warn(
        { image: name, pin: pinnedDigest, error: reason },
        "could not fetch the image from another node",
      );
      // No other node can help, and its error would hide the cause.
      if (isDiskFull(error)) break;
    }
  }
  return reason;
}

/** The time of a tag counts only among the swarm's own images. */
function isOutdated(local: Image, reference: Reference, named: NamedImage | null): boolean {
  if (named === null) return false;
  if (named.namedAt === undefined || isFromRegistry(local, reference))
    return (local.createdAt ?? 0) < (named.createdAt ?? 0);
  return named.id !== local.id && getTagTime(local, familiarReference(reference)) < named.namedAt;
}

/**
 * Returns true for a name like `app`. Users cannot push to Docker Hub's `library`, so an image
 * there is unrelated to a local one.
 */
function isOfficialName({ domain, path }: Reference): boolean {
  return domain === "docker.io" && path.startsWith("library/");
}

interface PullOrigin {
  readonly source: BlobSource;
  /**
   * The timeout for finding the manifest. If null or absent, only the source's own timeout applies.
   */
  readonly manifestTimeoutMs?: number | null;
  readonly isOwn?: boolean;
}

async function pullFromSource(
  { images, clock }: Pick<TaskImagesOptions, "images" | "clock">,
  reference: string,
  { source, manifestTimeoutMs = null, isOwn: isSwarmLocal = false }: PullOrigin,
  report: ReportProgress,
  signal: AbortSignal,
): Promise<void> {
  const timeout = new AbortController();
  const stop = () => timeout.abort(failure("unavailable", "the registry did not respond in time"));
  const cancelTimeout =
    manifestTimeoutMs === null
      ? () => {}
      : clock.wakeAt(after(clock.now(), manifestTimeoutMs), stop);
  const combinedSignal = AbortSignal.any([signal, timeout.signal]);
  const layerCompletion = new Map<string, boolean>();
  let lastReportAt = clock.now();
  try {
    const options = {
      platform: null,
      signal: combinedSignal,
      isOwn: isSwarmLocal,
      isForTask: true,
    };
    for await (const { id, isLayerComplete } of images.pull(reference, source, options)) {
      // The first line arrives once the manifest has been fetched.
      cancelTimeout();
      if (isLayerComplete !== undefined) layerCompletion.set(id, isLayerComplete);
      if (clock.now() < after(lastReportAt, progressIntervalMs)) continue;
      lastReportAt = clock.now();
      const completedCount = [...layerCompletion.values()].filter(Boolean).length;
      report(
        `pulling ${reference.replace(/@.*/, "")}: ${completedCount} of ${layerCompletion.size} layers`,
      );
    }
  } finally {
    cancelTimeout();
  }
}
