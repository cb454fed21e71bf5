/** The real controllers behind the real API, for commands that wait. Each read of the stack lets two simulated seconds pass. */
import { onTestFinished } from "vitest";
import { serve } from "../../../../api/testing/serve.ts";
import { type CliResult, runCli } from "../../../../cli/testing/fixture-engine.ts";
import type { Task } from "../../../../model/task.ts";
import type { LogRecord } from "../../../logs/model/search.ts";
import { ReleaseFixture } from "../../backend/testing/release-fixture.ts";
import { withoutEvents, withTimedEvents } from "./stack-events.ts";

export interface ReleaseSwarm {
  readonly stack: ReleaseFixture;
  readonly env: { readonly DOCKER_HOST: string };
  /** Runs a `shoal stack` command on the stack `st`. */
  shoal(...args: string[]): Promise<CliResult>;
  deploy(text: string, ...flags: string[]): Promise<CliResult>;
}

/** The output of each task is one line with its image and its arguments. */
export async function openSwarm({
  hasEvents = true,
  hasArchive = false,
}: {
  readonly hasEvents?: boolean;
  /** If true, only a search finds the output of a task, as after the removal of its service. */
  readonly hasArchive?: boolean;
} = {}): Promise<ReleaseSwarm> {
  const stack = new ReleaseFixture();
  const { services, tasks, stacks, networks, secrets, configs } = stack.backend;
  const archive = new Map<string, Task>();
  stack.cluster.store.watch(({ changes }) => {
    for (const { table, after } of changes) {
      if (hasArchive && table === "tasks" && after !== null) archive.set(after.id, after);
    }
  });
  const server = await serve(undefined, (backend) => ({
    ...backend,
    stacks: hasEvents ? withTimedEvents(stacks) : withoutEvents(stacks),
    networks,
    secrets,
    configs,
    logs: {
      ...backend.logs,
      search: async ({ task }) => readArchive(archive.get(task ?? "")),
    },
    services: {
      ...services,
      async list(...args) {
        await stack.cluster.clock.advance(2_000);
        return await services.list(...args);
      },
    },
    tasks: {
      ...tasks,
      async *logs(reference) {
        if (hasArchive) return;
        const task = await tasks.get(reference);
        const { image, args } = task.spec.container;
        const line = Buffer.from(`${[image, ...args].join(" ")}\n`);
        const source = { taskId: task.id, serviceId: task.serviceId, nodeId: task.nodeId ?? "" };
        yield { ...source, stream: "stdout", time: "2026-01-01T00:00:00Z", line };
      },
    },
  }));
  onTestFinished(() => server.close());
  const env = { DOCKER_HOST: `unix://${server.socketPath}` };
  const shoal = (...args: string[]) => runCli(["stack", ...args, "st"], env);
  const deploy = (text: string, ...flags: string[]) =>
    runCli(["stack", "deploy", "--resolve-image=never", ...flags, "-c", "-", "st"], env, text);
  return { stack, shoal, deploy, env };
}

async function* readArchive(task: Task | undefined): AsyncIterable<LogRecord> {
  if (task !== undefined) {
    const { id: TaskID, serviceId: ServiceID, serviceName: Service, spec } = task;
    const source = { Stack: "st", Service, ServiceID, TaskID, Slot: 1, Node: "n1", NodeID: "n1" };
    const Time = "2026-01-01T00:00:00.000000000Z";
    yield { ...source, Type: "line", Time, Stream: "stdout", Text: spec.container.image };
  }
  yield { Type: "end", Truncated: "" };
}
