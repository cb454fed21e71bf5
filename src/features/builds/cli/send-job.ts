/** Sends one job to a manager, uploads the files that the swarm asks for, and shows the output. */

import { join } from "node:path";
import type { Duplex } from "node:stream";
import { type Cli, warn } from "../../../cli/cli.ts";
import { systemClock } from "../../../io/host/system-clock.ts";
import { withCode } from "../../../lib/advice.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { formatDiskSize } from "../../../model/disk-usage.ts";
import { Channel, fromFailed, RetryableFailure } from "../channel.ts";
import { batchLengthMax, messageBytesMax } from "../model/limits.ts";
import type { BuildJob, ClientMessage } from "../model/messages.ts";
import type { BuildEvent } from "../model/progress.ts";
import type { ProvideOptions } from "../model/source.ts";
import { type FileList, readChunks } from "./file-list.ts";

/** The end of a quiet build's output that is kept in case it fails, in characters. */
const quietLengthMax: number = 256 * 1024;
/** Small files are sent together, in frames of about this size. */
const frameBytes: number = 128 * 1024;

/** It may include an SSH login. */
const connectMsMax = 90_000;

type ManagerChannel = Channel<ClientMessage, BuildJob>;
type Lists = ReadonlyMap<string, FileList>;

export async function sendJob(
  cli: Cli,
  job: BuildJob,
  lists: Lists,
  { stack, isQuiet }: ProvideOptions,
  /** The names of all sources that get the image. */
  images: readonly string[],
): Promise<{ readonly imageId: string; readonly isNew: boolean }> {
  if (Buffer.byteLength(JSON.stringify(job)) > messageBytesMax) {
    const limit = formatDiskSize(messageBytesMax);
    throw failure("invalid", `its Dockerfile, arguments and secrets exceed the limit of ${limit}`);
  }
  const connection = await connect(cli, stack);
  const channel: ManagerChannel = new Channel(connection, connection, "the manager", systemClock);
  const cancel = () => channel.destroy();
  cli.signal.addEventListener("abort", cancel);
  let heldOutput = "";
  try {
    await channel.send(job);
    for (;;) {
      const message = await channel.receiveMessage();
      if (message.type === "done") return message;
      if (message.type === "failed") throw fromFailed(message);
      if (message.type === "output") cli.listener?.build(toEvent(message));
      if (message.type === "notice") showNotice(cli, message, images);
      else if (message.type === "list") await sendList(channel, lists.get(message.context));
      else if (message.type === "send") await sendFiles(channel, lists, message.digests);
      else if (cli.listener?.showsBuilds) continue;
      else if (isQuiet) heldOutput = `${heldOutput}${message.text}`.slice(-quietLengthMax);
      else cli.err.write(message.text);
    }
  } catch (error) {
    cli.signal.throwIfAborted();
    if (!(error instanceof RetryableFailure)) cli.err.write(heldOutput);
    throw error;
  } finally {
    cli.signal.removeEventListener("abort", cancel);
    channel.destroy();
  }
}

function toEvent({ text, step, isCached }: Extract<ClientMessage, { type: "output" }>): BuildEvent {
  if (step !== undefined) return { kind: "step", name: step };
  return isCached ? { kind: "cached" } : { kind: "output", text };
}

function showNotice(
  cli: Cli,
  notice: Extract<ClientMessage, { type: "notice" }>,
  images: readonly string[],
): void {
  const { text, isStatus, node, warning } = notice;
  if (warning !== undefined && cli.listener !== undefined) {
    cli.listener.warn(withCode("build-warning", warning), text);
    return;
  }
  cli.listener?.build({
    kind: isStatus ? "status" : "notice",
    text: node ? `on node ${node}` : text,
  });
  if (cli.listener?.showsBuilds) return;
  const isShared = node !== undefined && images.length > 1;
  warn(cli, isShared ? `Building one image for ${images.join(", ")} on node ${node}` : text);
}

async function connect(cli: Cli, stack: string): Promise<Duplex> {
  const path = `/shoal/v1/stacks/${encodeURIComponent(stack)}/build`;
  const deadline = new AbortController();
  const timer = setTimeout(() => deadline.abort(), connectMsMax);
  const signal = AbortSignal.any([cli.signal, deadline.signal]);
  try {
    return await cli.engine().upgrade(path, { signal });
  } catch (error) {
    if (!deadline.signal.aborted) throw error;
    throw failure(
      "unavailable",
      `the daemon did not accept the upload within ${connectMsMax / 1_000} seconds; if a proxy is in between, it must pass HTTP upgrades on`,
    );
  } finally {
    clearTimeout(timer);
  }
}

async function sendList(channel: ManagerChannel, list: FileList | undefined): Promise<void> {
  const entries = list?.entries ?? [];
  for (let start = 0; start < entries.length; start += batchLengthMax) {
    const batch = entries.slice(start, start + batchLengthMax);
    await channel.sendData(Buffer.from(JSON.stringify(batch)));
  }
  await channel.sendData(Buffer.from("[]"));
}

/** The swarm can ask only for the files of the lists. It verifies their content. */
async function sendFiles(
  channel: ManagerChannel,
  lists: Lists,
  digests: readonly string[],
): Promise<void> {
  const wanted = new Set(digests);
  const files = new Map<string, readonly [path: string, sizeBytes: number]>();
  for (const { directory, entries } of lists.values()) {
    for (const [path, , sizeBytes, digest] of entries)
      if (sizeBytes > 0 && wanted.has(digest))
        files.set(digest, [join(directory, path), sizeBytes]);
  }
  let pending: Buffer[] = [];
  let pendingBytes = 0;
  const flush = async () => {
    // The node reads only the bytes that it has asked for, and would take an empty frame for the next message.
    if (pendingBytes > 0) await channel.sendData(Buffer.concat(pending));
    [pending, pendingBytes] = [[], 0];
  };
  for (const digest of digests) {
    const file = files.get(digest);
    if (file === undefined) throw failure("internal", "the swarm asked for an unknown file");
    for (const chunk of readExactly(...file)) {
      if (channel.signal.aborted) return;
      pending.push(Buffer.from(chunk));
      pendingBytes += chunk.byteLength;
      if (pendingBytes >= frameBytes) await flush();
    }
  }
  await flush();
}

function* readExactly(path: string, sizeBytes: number): Generator<Buffer> {
  let left = sizeBytes;
  let reason = "it became shorter";
  try {
    for (const chunk of readChunks(path, sizeBytes)) {
      left -= chunk.byteLength;
      yield chunk;
    }
  } catch (error) {
    reason = errorMessage(error);
  }
  if (left === 0) return;
  const message = `${path} changed while it was uploaded: ${reason}`;
  throw new RetryableFailure(message, { with: "new-upload" });
}
