import { describe, expect, test } from "vitest";
import { userAbortReason } from "./canary.ts";
import { isUserAbortText, parseTaskReason, parseUpdateReason } from "./status-text.ts";
import {
  cannotStartTasks,
  exitError,
  nodeBlockedError,
  noSuitableNodeError,
  notReadyError,
  type TaskError,
  taskError,
  volumeNodeError,
  withDetail,
} from "./task-reason.ts";
import {
  canariesAborted,
  heldAtCanaries,
  heldForRequests,
  heldWithoutCheck,
  pausedByUser,
  rollbackCompleted,
  rolledBack,
  type UpdateMessage,
} from "./update-reason.ts";

const blocked = nodeBlockedError(`${cannotStartTasks("node w1")} (disk-full)`);
const full = taskError("insufficient resources on 1 node");
const commands = 'run "shoal service promote web" or "shoal service abort web"';
const ports = "; the service keeps its new ports, because the earlier ones are not available";
const exit = "task: non-zero exit (137)";

function withoutChecksum({ reason }: TaskError | UpdateMessage): object | undefined {
  return reason && { ...reason, checksum: undefined };
}

describe("the texts that managers up to feature level 15 and API clients read", () => {
  test.each<[string, TaskError]>([
    ["node w1 cannot start tasks (disk-full)", blocked],
    ["no suitable node", noSuitableNodeError(taskError(""))],
    ["no suitable node (insufficient resources on 1 node)", noSuitableNodeError(full)],
    ["no suitable node (node w1 cannot start tasks (disk-full))", noSuitableNodeError(blocked)],
    ["no suitable node; evicting", withDetail(noSuitableNodeError(taskError("")), "; evicting")],
    [
      "volume db is on w1, which cannot run the task: insufficient resources on 1 node",
      volumeNodeError("db", "w1", full),
    ],
    [
      "volume db is on w1, which cannot run the task: node w1 cannot start tasks (disk-full)",
      volumeNodeError("db", "w1", volumeNodeError("db", "w1", blocked)),
    ],
    ["not ready: status 503", notReadyError("status 503")],
    [exit, exitError(137, null)],
    [`${exit}: the actual exit code is unknown`, exitError(137, { kind: "ended-with-node" })],
    [`${exit}: killed because it ran out of memory`, exitError(137, { kind: "out-of-memory" })],
    [
      `${exit}: killed because the node ran out of memory`,
      exitError(137, { kind: "node-out-of-memory" }),
    ],
    [
      `${exit}: killed because it ran out of memory at its own limit of 1 MiB`,
      exitError(137, { kind: "task-out-of-memory", limitBytes: 1024 ** 2 }),
    ],
  ])("a task's error remains %j, and implies its reason", (text, written) => {
    expect(written.error).toBe(text);
    expect(parseTaskReason(text)).toEqual(withoutChecksum(written));
  });

  test.each<[string, UpdateMessage]>([
    [`update held at 1 canary; ${commands}`, heldAtCanaries("web", "1 canary")],
    [`update held: too few; send more, or ${commands}`, heldForRequests("web", "too few")],
    [
      `update held: its check smoke is not a job, or does not exist; ${commands}`,
      heldWithoutCheck("web", "smoke"),
    ],
    ['update held by a user; run "shoal service resume web"', pausedByUser("web")],
    ["canaries aborted: a user requested it", canariesAborted(userAbortReason)],
    [`canaries aborted: too slow${ports}`, canariesAborted("too slow", true)],
    ["update rolled back due to failure", rolledBack("due to failure", false)],
    [`update rolled back due to failure${ports}`, rolledBack("due to failure", true)],
    ["rollback completed", rollbackCompleted({ message: "manually requested rollback" })],
    [`rollback completed${ports}`, rollbackCompleted(canariesAborted("too slow", true))],
  ])("an update's message remains %j, and implies its reason", (text, written) => {
    expect(written.message).toBe(text);
    expect(parseUpdateReason(text)).toEqual(withoutChecksum(written));
  });

  test("a user's abort is recognized by its text", () => {
    expect(isUserAbortText(userAbortReason)).toBe(true);
  });
});

test("the checksum of a text is the same in every release", () => {
  // The FNV-1a hash of "foobar" is 0xbf9cf968.
  expect(taskError("foobar", { kind: "not-ready" }).reason?.checksum).toBe(0xbf9cf968 >>> 2);
});
