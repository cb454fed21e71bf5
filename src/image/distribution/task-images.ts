/** Images of tasks: what a registry or another node has comes by itself (moby daemon/cluster/executor/container/adapter.go). */

import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import { failure, messageOf, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Image } from "../../model/image.ts";
import { readRegistryAuth } from "../../model/registry-auth.ts";
import type { NamedImage } from "../../wire/session.ts";
import type { TaskImages } from "../../worker/task-images.ts";
import type { ImageStore } from "../format/image-store.ts";
import { isFromRegistry } from "../format/origin.ts";
import {
  familiar,
  familiarName,
  parseReference,
  type Reference,
  withDefaultTag,
} from "../format/reference.ts";
import type { BlobSource } from "../format/registry.ts";
import type { RegistryClient } from "../registry-client/client.ts";
import { localLookupMs, lookupMs } from "../registry-client/limits.ts";
import { Repository } from "../registry-client/repository.ts";
import { abortable } from "../store/content/abortable.ts";

/** How long an image that was just asked for is not asked for again: tasks of one service come together. */
const freshMs = 10_000;
/** Shortest time between two words on how far a pull is. */
const tellEveryMs = 5_000;

type Container = Parameters<TaskImages["fetch"]>[0];
type Tell = (message: string) => void;

export interface TaskImagesOptions {
  readonly images: ImageStore;
  readonly client: RegistryClient;
  /** Other nodes that have what `digest` pins, as sources; each with the reference's digest there. */
  readonly peers: (
    digest: string,
    signal: AbortSignal,
  ) => AsyncIterable<{ readonly digest: string; readonly source: BlobSource }>;
  /** The image that the managers have by a name, for this node's platform. */
  readonly named: (name: string, signal: AbortSignal) => Promise<NamedImage | null>;
  readonly clock: Clock;
  readonly log: Log;
}

export function createTaskImages(options: TaskImagesOptions): TaskImages {
  const { images, client, log } = options;
  const clock = monotonic(options.clock);
  /** One pull for all tasks that want the same with the same credentials. */
  const running = new Map<string, Promise<unknown>>();
  const askedAt = new Map<string, InstantMs>();

  /** Returns "stale" if the task runs a copy that its registry could not confirm. */
  async function pull(
    container: Container,
    tell: Tell,
    signal: AbortSignal,
  ): Promise<"current" | "stale"> {
    const reference = withDefaultTag(parseReference(container.image));
    const name = familiar({ ...reference, digest: null, tag: reference.tag });
    const wasHere = images.find(container.image) !== null;
    if (!wasHere) tell(`pulling ${name}`);
    const missing = wasHere ? "" : await fromNodes(options, reference, null, tell, signal);
    const own = images.find(container.image);
    const isLocal = own !== null && !isFromRegistry(own, reference);
    // A manager's copy of a registry's tag may be outdated, so the registry is asked as well.
    if (missing === null && (reference.digest !== null || isLocal)) return "current";
    if (isLocal && (client.isAway(reference.domain) || isOfficialName(reference))) {
      await fromNodes(options, reference, own, tell, signal);
      return "current";
    }
    const credentials = readRegistryAuth(container.registryAuth);
    const source = new Repository(client, reference, credentials, images);
    try {
      const findMs = own === null ? null : isLocal ? localLookupMs : lookupMs;
      await take(options, familiar(reference), { source, findMs }, tell, signal);
      return "current";
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof ShoalError)) throw error;
      if (error.code === "unavailable") client.wasSilent(reference.domain);
      if (own === null) {
        const reason = `registry: ${error.message}; nodes: ${missing}`;
        throw failure("not-found", `No such image: ${name} (${reason})`, error);
      }
      // As in dockerd, the task starts with the node's copy, so that a registry outage does not stop services.
      const fields = { image: name, error: error.message };
      if (isLocal) log.debug(fields, "the registry has no newer image");
      else {
        log.warn(fields, "pulling the image failed; using the node's copy, which may be outdated");
        tell(`pulling ${name} failed, using the node's copy: ${error.message}`);
      }
      if (wasHere) await fromNodes(options, reference, own, tell, signal);
      return isLocal ? "current" : "stale";
    }
  }

  return {
    async fetch(container, tell, signal) {
      const { image, registryAuth } = container;
      const isPinned = /^[0-9a-f]{64}$|sha256:/.test(image);
      if (isPinned && images.find(image) !== null) return;
      if (/^(?:sha256:)?[0-9a-f]{64}$/.test(image)) {
        throw failure("not-found", `No such image: ${image}`);
      }
      const key = JSON.stringify([image, registryAuth]);
      for (;;) {
        const fresh = clock.now() < after(askedAt.get(key) ?? (0 as InstantMs), freshMs);
        if (fresh && images.find(image) !== null) return;
        const other = running.get(key);
        if (other === undefined) break;
        const failed = await abortable(
          other.then(
            () => null,
            (error: unknown) => error,
          ),
          signal,
        );
        // Of a task that was stopped meanwhile this one takes over.
        if (failed instanceof ShoalError) throw failed;
        if (failed === null && images.find(image) !== null) return;
      }
      const own = pull(container, tell, signal);
      running.set(key, own);
      try {
        if ((await own) === "current") askedAt.set(key, clock.now());
      } finally {
        running.delete(key);
        for (const [old, at] of askedAt) if (clock.now() > after(at, freshMs)) askedAt.delete(old);
      }
    },
  };
}

/** Takes what the reference stands for from a node that has it, unless `own` is as new. Answers null, or why no node gave it. */
async function fromNodes(
  options: TaskImagesOptions,
  reference: Reference,
  own: Image | null,
  tell: Tell,
  signal: AbortSignal,
): Promise<string | null> {
  const { peers, named, log } = options;
  const name = familiar(reference);
  const found = reference.digest === null ? await named(name, signal) : null;
  const pin = reference.digest ?? found?.id;
  if (pin === undefined) return "no manager has it";
  if (own !== null && (own.createdAt ?? 0) >= (found?.createdAt ?? 0)) return null;
  let reason = `nobody has ${pin}`;
  for await (const { digest, source } of peers(pin, signal)) {
    try {
      if (reference.digest !== null) {
        await take(
          options,
          `${familiarName(reference)}@${digest}`,
          { source, isOwn: true },
          tell,
          signal,
        );
      } else {
        const tagged: BlobSource = {
          manifest: (_tag, ends) => source.manifest(digest, ends),
          blob: (descriptor, offset, ends) => source.blob(descriptor, offset, ends),
        };
        await take(options, name, { source: tagged, isOwn: found?.isOwn === true }, tell, signal);
      }
      return null;
    } catch (error) {
      signal.throwIfAborted();
      reason = messageOf(error);
      log.warn({ image: name, pin, error: reason }, "a node's image did not come");
    }
  }
  return reason;
}

/** True for a name like `app`. Users cannot push to Docker Hub's `library`, so an image there is unrelated to a local one. */
function isOfficialName({ domain, path }: Reference): boolean {
  return domain === "docker.io" && path.startsWith("library/");
}

interface Origin {
  readonly source: BlobSource;
  /** How long finding the image may take. Null or absent: as long as the source is patient. */
  readonly findMs?: number | null;
  readonly isOwn?: boolean;
}

async function take(
  { images, clock }: Pick<TaskImagesOptions, "images" | "clock">,
  reference: string,
  { source, findMs = null, isOwn = false }: Origin,
  tell: Tell,
  signal: AbortSignal,
): Promise<void> {
  const late = new AbortController();
  const stop = () => late.abort(failure("unavailable", "the registry took too long to answer"));
  const forget = findMs === null ? () => {} : clock.wakeAt(after(clock.now(), findMs), stop);
  const either = AbortSignal.any([signal, late.signal]);
  const layers = new Map<string, boolean>();
  let toldAt = clock.now();
  try {
    const options = { platform: null, signal: either, isOwn };
    for await (const { id, status, current } of images.pull(reference, source, options)) {
      // The first line comes when the manifest is there.
      forget();
      if (current === null && id !== "" && !status.startsWith("Pulling from")) {
        layers.set(id, status === "Pull complete" || status === "Already exists");
      }
      if (clock.now() < after(toldAt, tellEveryMs)) continue;
      toldAt = clock.now();
      const done = [...layers.values()].filter(Boolean).length;
      tell(`pulling ${reference.replace(/@.*/, "")}: ${done} of ${layers.size} layers`);
    }
  } finally {
    forget();
  }
}
