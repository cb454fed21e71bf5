/** Routes that wait for a container to exit and that stream its resource usage. */

import type { ContainerUsage } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import { toGoErrorText } from "../../lib/go-errors.ts";
import type { ApiContext } from "../context.ts";
import { writeUsage } from "../convert/usage.ts";
import { clientSignal, openStream } from "../reply.ts";
import { getQuery, pathParameter } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { clientVersion } from "../version.ts";

/** The interval between resource usage samples. */
const sampleIntervalMs = 1_000;
const conditions = ["not-running", "next-exit", "removed"] as const;

export function containerWatchRoutes(routes: RouteTable, { closing }: ApiContext): void {
  routes.post(
    "/containers/:id/wait",
    { action: "watch", resource: "container", forwarded: true, role: "operator" },
    async (request, reply) => {
      const { control } = getBackend(request).containers;
      const text = getQuery(request).get("condition") || "not-running";
      const condition = conditions.find((candidate) => candidate === text);
      if (condition === undefined) throw failure("invalid", `invalid condition: "${text}"`);
      const { id } = await getBackend(request).containers.get(pathParameter(request, "id"));
      const signal = clientSignal(request, reply, closing);
      const exitResult = control.wait(id, condition, signal);
      // The Docker CLI waits for these headers before it starts the container.
      const stream = openStream(reply, "application/json", signal);
      try {
        const { exitCode, error } = await exitResult;
        const body = {
          StatusCode: exitCode,
          ...(error !== "" && { Error: { Message: toGoErrorText(error) } }),
        };
        await stream.write(`${JSON.stringify(body)}\n`);
      } catch (error) {
        if (!signal.aborted) throw error;
      } finally {
        stream.end();
      }
      return reply;
    },
  );

  routes.get(
    "/containers/:id/stats",
    { action: "stats", resource: "container", forwarded: true, role: "operator" },
    async (request, reply) => {
      const { control } = getBackend(request).containers;
      const backend = getBackend(request);
      const query = getQuery(request);
      const container = await backend.containers.get(pathParameter(request, "id"));
      const isStreaming = !query.has("stream") || query.flag("stream");
      const { cgroupVersion } = await backend.system.info();
      const signal = clientSignal(request, reply, closing);
      const stream = openStream(reply, "application/json", signal);
      const osType = clientVersion(request.originalUrl).supports("1.52") && { os_type: "linux" };
      let previous: ContainerUsage | null = null;
      try {
        for (;;) {
          const usage: ContainerUsage | null = await control.usage(container.id);
          const isBaselineSample = previous === null && usage !== null && !query.flag("one-shot");
          // A non-streaming response must contain two samples, so the first one is not sent
          // separately.
          if (isStreaming || !isBaselineSample) {
            const stats = { ...writeUsage(container, usage, previous, cgroupVersion), ...osType };
            await stream.write(`${JSON.stringify(stats)}\n`);
            if (!isStreaming) break;
          }
          previous = usage;
          await sleep(sampleIntervalMs, signal);
          if (signal.aborted) break;
        }
      } catch {
        // The container was removed, so end the stream.
      } finally {
        stream.end();
      }
      return reply;
    },
  );
}

function sleep(durationMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, durationMs);
    signal.addEventListener("abort", done, { once: true });
  });
}
