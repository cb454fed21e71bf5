/** The part of the Backend that one machine answers by itself: system, images, containers. */

import type { Backend } from "../../backend/backend.ts";
import type { ContainerBackend, ContainerFiles } from "../../backend/containers.ts";
import type { SystemInfo } from "../../backend/system.ts";
import type { Engine } from "../../engine/engine.ts";
import { containerEvent } from "../../engine/event-log.ts";
import type { ImageStore } from "../../image/format/image-store.ts";
import { failure } from "../../lib/errors.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";

/** `info` is asked anew for each `docker info`. */
export function createEngineBackend(parts: {
  readonly engine: Engine;
  readonly images: ImageStore;
  readonly files: ContainerFiles;
  readonly commit: ContainerBackend["commit"];
  readonly swarm: Pick<SwarmNode, "local">;
  readonly info: () => Promise<SystemInfo>;
}): Pick<Backend, "system" | "images" | "containers" | "volumes"> {
  const { engine, files, images, swarm, info } = parts;
  /** The result, once the events tell that it was asked for. */
  const told = async <T>(reference: string, action: string, result: Promise<T>): Promise<T> => {
    const done = await result;
    engine.events.publish(containerEvent(await engine.get(reference), action));
    return done;
  };
  return {
    system: {
      info,
      swarm: () => swarm.local(),
      events: (query) => engine.events.read(query),
      diskUsage: async () => ({ layersBytes: images.layersBytes() }),
    },
    images,
    volumes: {
      list: async () => engine.volumes.list(),
      get: async (name) => engine.volumes.get(name),
      create: (driver, spec) => engine.volumes.create(driver, spec),
      remove: (name, force) => engine.volumes.remove(name, force),
      prune: (names) => engine.volumes.prune(names),
      bytes: (volume) => engine.volumes.bytes(volume),
    },
    containers: {
      list: () => engine.list(),
      get: (reference) => engine.get(reference),
      logs: (reference, query) => engine.logs(reference, query),
      execs: engine.execs,
      control: engine.control,
      files: {
        ...files,
        read: (reference, path) => told(reference, "archive-path", files.read(reference, path)),
        write: (reference, ...rest) =>
          told(reference, "extract-to-dir", files.write(reference, ...rest)),
        export: (reference) => told(reference, "export", files.export(reference)),
      },
      commit: parts.commit,
      top: (reference, psArguments) => told(reference, "top", engine.top(reference, psArguments)),
    },
  };
}

/** One task's log as newline-delimited JSON, for another node's `service logs`. */
export async function* taskLogLines(
  engine: Engine,
  query: URLSearchParams,
  signal: AbortSignal,
): AsyncIterable<string> {
  const taskId = query.get("task") ?? "";
  const container = (await engine.list()).find(
    (candidate) => candidate.labels["com.docker.swarm.task.id"] === taskId,
  );
  // A task with the log driver `none` has no lines. That is not an error of the service's log.
  if (container === undefined || container.logPath === "") return;
  const bound = (name: string) => {
    const text = query.get(name);
    if (text === null) return null;
    if (!/^-?\d{1,20}$/.test(text)) throw failure("invalid", `logs: ${name}="${text}" is no time`);
    return BigInt(text);
  };
  const lines = engine.logs(container.id, {
    follow: query.get("follow") === "true",
    stdout: query.get("stdout") === "true",
    stderr: query.get("stderr") === "true",
    tail: Number(query.get("tail") ?? -1),
    sinceNs: bound("since"),
    untilNs: bound("until"),
    signal,
  });
  for await (const { stream, time, line, attributes } of lines) {
    const text = Buffer.from(line).toString("base64");
    yield `${JSON.stringify({ stream, time, line: text, attributes })}\n`;
  }
}
