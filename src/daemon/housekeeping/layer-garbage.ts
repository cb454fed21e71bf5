/** Finds large writable layers of finished tasks. Their containers stay, with exit codes and logs. */
import { join } from "node:path";
import { listDirectory } from "../../io/files/own-files.ts";
import { removeTree } from "../../io/files/remove-tree.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { measurePaths } from "../adapters/disk-usage/measure.ts";
import type { GarbageSource } from "./garbage-source.ts";
import { isTask } from "./log-garbage.ts";

/** A smaller layer stays, because its files may tell why the task ended. */
const layerBytesMin = 10_000_000;
const measurementMsMax = 10_000;

type Listed = Pick<Container, "id" | "name" | "labels" | "state">;

/** Yields the largest layer first. */
export function layerGarbage(
  dataRoot: string,
  containers: () => Promise<readonly Listed[]>,
  measure: typeof measurePaths = measurePaths,
): GarbageSource {
  const listFinished = async () =>
    (await containers()).filter((container) => isTask(container) && container.state === "exited");
  const layerPath = ({ id }: Listed) => `containers/${id}/rootfs/upper`;
  return async function* (scope, reportProblem) {
    const tasks = scope === "all" ? await listFinished() : [];
    if (tasks.length === 0) return;
    const result = await measure({
      root: dataRoot,
      paths: tasks.map(layerPath),
      skipped: [],
      durationMsMax: measurementMsMax,
    }).then(undefined, (error: unknown) => {
      reportProblem(errorMessage(error));
      return null;
    });
    const layers = tasks.map((task, index) => ({ task, bytes: result?.bytes[index] ?? 0 }));
    for (const { task, bytes } of layers.sort((a, b) => b.bytes - a.bytes)) {
      if (bytes < layerBytesMin) return;
      const remove = async () => {
        if (!(await listFinished()).some(({ id }) => id === task.id)) return false;
        const directory = join(dataRoot, layerPath(task));
        for (const name of await listDirectory(directory)) await removeTree(join(directory, name));
        return true;
      };
      const reason = "the task has finished; its container and log stay";
      yield { kind: "writable layer", name: task.name, bytes, reason, remove };
    }
  };
}
