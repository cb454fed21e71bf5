/** The backend operations that a node serves locally: system, images, containers and volumes. */

import type { Backend } from "../../backend/backend.ts";
import type { ContainerBackend, ContainerFiles } from "../../backend/containers.ts";
import type { SystemInfo } from "../../backend/system.ts";
import type { Engine } from "../../engine/engine.ts";
import { containerEvent } from "../../engine/event-log.ts";
import { failure } from "../../lib/errors.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";

/** `info` is called for every `docker info` request. */
export function createEngineBackend(options: {
  readonly engine: Engine;
  readonly images: ImageStore;
  readonly files: ContainerFiles;
  readonly commit: ContainerBackend["commit"];
  readonly swarm: Pick<SwarmNode, "local">;
  readonly info: () => Promise<SystemInfo>;
}): Pick<Backend, "system" | "images" | "containers" | "volumes"> {
  const { engine, files, images, swarm, info } = options;
  /** Waits for `result`, then publishes a container event for the action. */
  const withEvent = async <T>(
    reference: string,
    action: string,
    result: Promise<T>,
  ): Promise<T> => {
    const value = await result;
    engine.events.publish(containerEvent(await engine.get(reference), action));
    return value;
  };
  return {
    system: {
      info,
      swarm: () => swarm.local(),
      events: (query) => engine.events.read(query),
      diskUsage: async () => ({ layersBytes: images.totalLayerBytes() }),
    },
    images,
    volumes: {
      list: async () => engine.volumes.list(),
      listFromPlugins: async () =>
        (await engine.volumes.plugins?.catalog.list()) ?? { volumes: [], warnings: [] },
      get: (name) => engine.volumes.inspect(name),
      create: (driver, spec) => engine.volumes.create(driver, spec),
      remove: (name, force) => engine.volumes.remove(name, force),
      prune: (names) => engine.volumes.prune(names),
      diskUsageBytes: (volume) => engine.volumes.diskUsage(volume),
    },
    containers: {
      list: async () => (await engine.list()).map((item) => engine.volumes.describeMounts(item)),
      get: async (reference) => engine.volumes.describeMounts(await engine.get(reference)),
      logs: (reference, query) => engine.logs(reference, query),
      execs: engine.execs,
      control: engine.control,
      files: {
        ...files,
        read: (reference, path) =>
          withEvent(reference, "archive-path", files.read(reference, path)),
        write: (reference, ...rest) =>
          withEvent(reference, "extract-to-dir", files.write(reference, ...rest)),
        export: (reference) => withEvent(reference, "export", files.export(reference)),
      },
      commit: options.commit,
      top: (reference, psArguments) =>
        withEvent(reference, "top", engine.top(reference, psArguments)),
    },
  };
}

/** Streams a task's log as newline-delimited JSON to the manager that serves `service logs`. */
export async function* taskLogLines(
  engine: Engine,
  query: URLSearchParams,
  signal: AbortSignal,
): AsyncIterable<string> {
  const taskId = query.get("task") ?? "";
  const container = (await engine.list()).find(
    (candidate) => candidate.labels["com.docker.swarm.task.id"] === taskId,
  );
  // A task with the log driver `none` has no lines. That must not fail the request for the
  // service's logs.
  if (container === undefined || container.logPath === "") return;
  const readTimeBound = (name: string) => {
    const text = query.get(name);
    if (text === null) return null;
    if (!/^-?\d{1,20}$/.test(text))
      throw failure("invalid", `logs: ${name}="${text}" is not a valid timestamp`);
    return BigInt(text);
  };
  const lines = engine.logs(container.id, {
    follow: query.get("follow") === "true",
    stdout: query.get("stdout") === "true",
    stderr: query.get("stderr") === "true",
    tail: Number(query.get("tail") ?? -1),
    sinceNs: readTimeBound("since"),
    untilNs: readTimeBound("until"),
    signal,
  });
  for await (const { stream, time, line, attributes } of lines) {
    const text = Buffer.from(line).toString("base64");
    yield `${JSON.stringify({ stream, time, line: text, attributes })}\n`;
  }
}
