/** Routes that follow a container: wait for its end, and its use of the machine. */

import type { ContainerUsage } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import { toGoErrorText } from "../../lib/go-errors.ts";
import type { ApiContext } from "../context.ts";
import { writeUsage } from "../convert/usage.ts";
import { clientSignal, openStream } from "../reply.ts";
import { pathPart, queryOf } from "../request.ts";
import type { RouteTable } from "../route-table.ts";
import { clientVersion } from "../version.ts";

/** How long lies between two samples of a container's use, in milliseconds. */
const sampleMs = 1_000;
const conditions = ["not-running", "next-exit", "removed"] as const;

export function containerWatchRoutes(routes: RouteTable, { backend, closing }: ApiContext): void {
  const { control } = backend.containers;

  routes.post(
    "/containers/:id/wait",
    { action: "watch", resource: "container", forwarded: true },
    async (request, reply) => {
      const text = queryOf(request).get("condition") || "not-running";
      const condition = conditions.find((one) => one === text);
      if (condition === undefined) throw failure("invalid", `invalid condition: "${text}"`);
      const { id } = await backend.containers.get(pathPart(request, "id"));
      const signal = clientSignal(request, reply, closing);
      const ended = control.wait(id, condition, signal);
      // Docker's command starts the container only once it has these headers.
      const stream = openStream(reply, "application/json", signal);
      try {
        const { exitCode, error } = await ended;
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
    { action: "stats", resource: "container", forwarded: true },
    async (request, reply) => {
      const query = queryOf(request);
      const container = await backend.containers.get(pathPart(request, "id"));
      const follows = !query.has("stream") || query.flag("stream");
      const { cgroupVersion } = await backend.system.info();
      const signal = clientSignal(request, reply, closing);
      const stream = openStream(reply, "application/json", signal);
      const osType = clientVersion(request.originalUrl).has("1.52") && { os_type: "linux" };
      let before: ContainerUsage | null = null;
      try {
        for (;;) {
          const usage: ContainerUsage | null = await control.usage(container.id);
          const isFirst = before === null && usage !== null && !query.flag("one-shot");
          // One answer alone has to hold both samples.
          if (follows || !isFirst) {
            const stats = { ...writeUsage(container, usage, before, cgroupVersion), ...osType };
            await stream.write(`${JSON.stringify(stats)}\n`);
            if (!follows) break;
          }
          before = usage;
          await pause(sampleMs, signal);
          if (signal.aborted) break;
        }
      } catch {
        // It was removed: there is nothing more to tell.
      } finally {
        stream.end();
      }
      return reply;
    },
  );
}

function pause(durationMs: number, signal: AbortSignal): Promise<void> {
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
