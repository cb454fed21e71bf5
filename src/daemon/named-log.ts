/** Adds the names of nodes and tasks to the log lines that contain their IDs. */
import type { Log } from "../lib/log.ts";
import { taskName } from "../model/task.ts";
import type { View } from "../store/types.ts";

type Fields = Readonly<Record<string, unknown>>;

/** `getView` returns null on a worker, whose agent logs the names of its tasks itself. */
export function withNames(log: Log, getView: () => View | null): Log {
  const addNames = (fields: Fields): Fields => {
    const { nodeId, taskId = fields["task"] } = fields;
    const view = typeof nodeId === "string" || typeof taskId === "string" ? getView() : null;
    if (view === null) return fields;
    const nodeName = view.table("nodes").get(String(nodeId))?.description?.hostname;
    const task = view.table("tasks").get(String(taskId));
    return { nodeName, taskName: task && taskName(task), ...fields };
  };
  return {
    debug: (fields, message) => log.debug(fields, message),
    info: (fields, message) => log.info(addNames(fields), message),
    warn: (fields, message) => log.warn(addNames(fields), message),
    error: (fields, message) => log.error(addNames(fields), message),
    child: (fields) => withNames(log.child(fields), getView),
  };
}
