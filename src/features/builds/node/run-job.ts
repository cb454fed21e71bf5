/** Runs a client's job on this node. */

import type { HostCapabilities } from "../../../api/convert/host-resources.ts";
import type { BuildBackend, BuildLine, BuiltImage } from "../../../backend/builds.ts";
import { createOutOfSpaceError } from "../../../image/builder/confinement.ts";
import { type CacheMounts, getScopePrefix } from "../../../image/builder/steps/run-mounts.ts";
import { abortable } from "../../../lib/abortable.ts";
import { say } from "../../../lib/advice.ts";
import { present } from "../../../lib/assert.ts";
import type { Clock } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { NoRoom, spaceAboveReserve } from "../../../model/disk-reserve.ts";
import type { Garbage } from "../../../model/garbage.ts";
import { rulesVersion } from "../../../specs/dockerfile/rules.ts";
import { type Channel, RetryableFailure } from "../channel.ts";
import { isForeignBase } from "../control/rights.ts";
import type { BaseImageReply, FileEntry, NodeReply, NodeRequest } from "../model/messages.ts";
import { toWarning } from "../model/messages.ts";
import { describeBuild, type SourceFiles } from "./build-request.ts";
import { FileStore } from "./file-store.ts";
import { type BaseImageContext, type ImageSupply, resolveBaseImage } from "./images.ts";
import { findPrivateFiles } from "./private-files.ts";
import { describeRemovals } from "./removals.ts";
import { receiveSource, type Upload } from "./upload.ts";

/** @limit Builds: Upload of the source of one image, in milliseconds. */
const uploadMsMax = 1_800_000;

export interface JobOptions extends ImageSupply {
  readonly builder: Pick<BuildBackend, "build">;
  /** The uploaded files are kept like a cache mount, so that they are collected like one. */
  readonly cacheMounts: CacheMounts;
  readonly capabilities: HostCapabilities;
  readonly readDisk: Upload["readDisk"];
  readonly makeRoom: Upload["makeRoom"];
  /** Reports what the node removes for lack of space, until the result is called. */
  watchRemovals(listener: (removed: readonly Garbage[]) => void): () => void;
  readonly clock: Clock;
}

export type ManagerChannel = Channel<NodeRequest | BaseImageReply, NodeReply>;
type JobRequest = Extract<NodeRequest, { type: "build" }>;

export async function runJob(
  options: JobOptions,
  channel: ManagerChannel,
  request: JobRequest,
): Promise<NodeReply> {
  const { stack, cacheScope = stack, job, platform, isAdmin, allowsHostNetwork } = request;
  const { images } = options;
  const source = new ReceivedSource(options, channel, request);
  const print = (text: string) => channel.send({ type: "output", text });
  const ask: BaseImageContext["ask"] = async (query) => {
    await channel.send(query);
    const reply = await channel.receiveMessage();
    if (reply.type === "base-image") return reply;
    throw failure("internal", "the manager sent an unexpected message");
  };
  const baseLayers = new Set<string>();
  let result: NodeReply | null = null;
  const take = async (image: BuiltImage) => {
    // A step can end between two checks of the disk.
    if (spaceAboveReserve(await options.makeRoom(0)) < 0) throw createOutOfSpaceError();
    await image.keep();
    await images.collection.addSourceKeys(image.id, [], true);
    const stored = await images.get(image.id);
    const diffIds = stored.diffIds.filter((diffId) => !baseLayers.has(diffId));
    const layers = images.layerDirectories({ ...stored, diffIds });
    const advice = job.definition.kind === "build" ? "add it to .dockerignore" : "mount less";
    for (const path of await findPrivateFiles(source.entries, job.privatePaths, layers)) {
      const text = `the image ${job.name} contains ${path} from the project; ${advice}`;
      await channel.send(toWarning(text));
    }
    result = { type: "built", imageId: image.id, contentKey: image.contentKey, rulesVersion };
  };
  const onlyCopies = job.definition.kind === "files";
  let location = "";
  const report = async (line: BuildLine) => {
    if ("errorLocation" in line)
      location = `${line.errorLocation.file}:${line.errorLocation.first}: `;
    const message = onlyCopies ? null : toMessage(line);
    if (message !== null) await channel.send(message);
  };
  const stopWatching = options.watchRemovals((removed) => {
    const text = describeRemovals(removed);
    // A closed channel also ends the build.
    if (text !== null) channel.send({ type: "notice", text }).catch(() => {});
  });
  try {
    const outcome = await options.builder.build(
      {
        ...describeBuild(stack, job, source, options.capabilities),
        platform,
        take,
        confinement: {
          scope: cacheScope,
          allowsHostNetwork,
          userNamespace: request.userNamespace,
          onlyCopies,
          repository: job.name,
          hasLowPriority: request.hasLowPriority === true,
        },
        async resolveImage(name, wanted, signal) {
          const context = { job, ask, print, signal };
          const id = await abortable(resolveBaseImage(options, context, name, wanted), signal);
          const { diffIds, config } = await images.get(id);
          if (!isAdmin && isForeignBase(stack, name, { id, config })) {
            throw failure("forbidden", `base image ${name}: it was not built for stack ${stack}`);
          }
          for (const diffId of diffIds) baseLayers.add(diffId);
          return id;
        },
        signal: channel.signal,
      },
      report,
    );
    if ("reason" in outcome) throw failure("invalid", outcome.reason);
    if (result === null) throw failure("internal", "the build produced no image");
    return result;
  } catch (error) {
    if (source.failure instanceof RetryableFailure) throw source.failure;
    if (source.failure instanceof NoRoom) throw source.failure;
    if (!(error instanceof ShoalError)) throw error;
    // The builder adds the name of the instruction to an error.
    if (error.cause instanceof RetryableFailure) throw error.cause;
    if (error instanceof RetryableFailure) throw error;
    const message = say`${onlyCopies ? "" : location}${error.advice}`;
    if (error instanceof NoRoom || error.cause instanceof NoRoom) throw new NoRoom(message);
    throw failure(error.code, message, error);
  } finally {
    stopWatching();
    source.close();
  }
}

/** The files of a job. They are uploaded when the build first needs them, which is after the queue. */
class ReceivedSource implements SourceFiles {
  entries: readonly FileEntry[] = [];
  failure: unknown = null;
  readonly #options: JobOptions;
  readonly #channel: ManagerChannel;
  readonly #request: JobRequest;
  #received: Promise<ReadonlyMap<string, readonly FileEntry[]>> | null = null;
  #store: FileStore | null = null;
  #release = () => {};
  nowMs = 0;

  constructor(options: JobOptions, channel: ManagerChannel, request: JobRequest) {
    this.#options = options;
    this.#channel = channel;
    this.#request = request;
  }

  async list(context: string): Promise<readonly FileEntry[]> {
    this.#received ??= this.#receive();
    const timeout = AbortSignal.timeout(uploadMsMax);
    const lists = await abortable(this.#received, timeout).catch((error: unknown) => {
      if (!timeout.aborted) throw error;
      throw failure(
        "unavailable",
        `the upload took more than ${uploadMsMax / 60_000} minutes; leave files out with .dockerignore`,
      );
    });
    return lists.get(context) ?? [];
  }

  read(entry: FileEntry): AsyncIterable<Uint8Array> {
    return this.#noteFailure(present(this.#store, "the source has been received").read(entry));
  }

  /** The builder may replace an error of its input with that of the program that reads it. */
  async *#noteFailure(content: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    try {
      yield* content;
    } catch (error) {
      this.failure = error;
      throw error;
    }
  }

  /** The store stays locked until an upload that is still running has ended with its connection. */
  close(): void {
    const release = () => this.#release();
    this.#received?.then(release, release);
  }

  async #receive() {
    const { cacheMounts, readDisk, makeRoom, clock } = this.#options;
    const { stack, job } = this.#request;
    const channel = this.#channel;
    try {
      const id = `${getScopePrefix(stack)}uploads\0${job.definition.kind}`;
      const mount = { id, target: "", sharing: "locked", mode: 0o700, uid: 0, gid: 0 } as const;
      const { path, release } = await cacheMounts.open(mount, channel.signal);
      this.#release = release;
      const store = await FileStore.open(path);
      this.#store = store;
      const lists = await receiveSource({ job, channel, store, readDisk, makeRoom });
      this.entries = [...lists.values()].flat();
      this.nowMs = clock.now();
      return lists;
    } catch (error) {
      this.failure = error;
      throw error;
    }
  }
}

function toMessage(line: BuildLine): NodeReply | null {
  if ("outputStep" in line) {
    const { text, warning } = line;
    return warning === undefined ? { type: "output", text } : toWarning(warning);
  }
  if ("text" in line) {
    const warning = /^(?: ---> )?\[warning\]:? (.*)/i.exec(line.text)?.[1];
    return warning === undefined ? null : toWarning(warning);
  }
  if (!("state" in line) || line.name.startsWith("[internal]")) return null;
  const { step, name, state, error } = line;
  if (step.startsWith("queue-"))
    return state === "running" ? { type: "notice", text: name, isStatus: true } : null;
  if (state === "running") return { type: "output", text: `=> ${name}\n`, step: name };
  if (state === "cached") return { type: "output", text: "   cached\n", isCached: true };
  const isCacheSource = state === "failed" && name.startsWith("importing cache");
  return isCacheSource ? { type: "output", text: `   skipped: ${error}\n` } : null;
}
