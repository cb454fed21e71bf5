/** Reads the CPU time of a task's container, and a queue from its network namespace. */

import type { Engine } from "../../../../engine/engine.ts";
import { execute } from "../../../../io/programs/execute.ts";
import { failure } from "../../../../lib/errors.ts";
import { taskContainerId } from "../../../../model/task-container-id.ts";
import { queueTimeoutMs } from "../../model/limits.ts";
import type { LoadSources } from "../reporter.ts";

export function createTaskSources(
  engine: Pick<Engine, "get" | "control">,
  corePath: string,
): Pick<LoadSources, "readCpuNs" | "readQueue"> {
  return {
    readCpuNs: async (taskId) =>
      (await engine.control.usage(taskContainerId(taskId)))?.cpu.totalNs ?? null,
    async readQueue(taskId, { host, port, path }) {
      const { state, pid, sandboxed } = await engine.get(taskContainerId(taskId));
      if (state !== "running") throw failure("unavailable", "the task does not run");
      if (sandboxed) throw failure("unavailable", "the task's runtime has its own network stack");
      const args = ["read-queue", String(pid), host, String(port), path];
      const { stdout, problem } = await execute(corePath, args, { timeoutMs: queueTimeoutMs });
      if (problem !== null) throw failure("unavailable", problem);
      // The error does not quote the body, because users who may not read it see the error.
      if (!/^\d{1,12}(\.\d+)?$/.test(stdout.trim())) {
        throw failure("invalid", "the body of the response is not a plain number such as 42");
      }
      return Number(stdout);
    },
  };
}
