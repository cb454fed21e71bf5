/**
 * Tests that a service's log contains every line of every task exactly once. Uses a real store and
 * a fake node that, like taskLogLines, returns nothing for a missing container.
 */
import { expect, test } from "vitest";
import { parseTimestampNs } from "../../engine/rfc3339.ts";
import { controlFeatures } from "../../features/control-features.ts";
import { failure } from "../../lib/errors.ts";
import { featureLevels } from "../../model/feature-level.ts";
import type { TaskState } from "../../model/task-state.ts";
import { aDescription, aNode, aStatus, aTask, instant } from "../../model/testing/rows.ts";
import { createStore } from "../../store/store.ts";
import type { Action } from "../../store/types.ts";
import { FakeClock } from "../../worker/testing/fake-clock.ts";
import { createSwarmLogs } from "./logs.ts";

/** The lines that a container has written, each as a timestamp in seconds and a text. */
type Written = [second: number, text: string][];

function cluster() {
  const description = aDescription({ hostname: "n1", featureLevel: featureLevels.http });
  const store = createStore(controlFeatures);
  const clock = new FakeClock();
  const containers = new Map<string, Written>();
  const node = { lost: false };
  let index = 0;
  const put = (row: Action) => {
    index++;
    store.apply(index, { proposalId: `p${index}`, at: instant(index), groups: [[row]] });
  };
  put({ table: "nodes", kind: "put", row: aNode("n1", { description }), expect: null });
  const versions = new Map<string, number>();
  const task = (id: string, state: TaskState) => {
    const row = aTask(id, { serviceId: "s1", nodeId: "n1", status: aStatus({ state }) });
    put({ table: "tasks", kind: "put", row, expect: versions.get(id) ?? null });
    versions.set(id, index);
  };
  const identity = () => ({ caPem: "", certificatePem: "", keyPem: "" });
  const swarm = { identity, state: () => null };
  const logs = createSwarmLogs(swarm, clock, async function* (_address, _identity, search) {
    const since = BigInt(search.get("since") ?? 0);
    for (const [second, text] of containers.get(search.get("task") ?? "") ?? []) {
      const time = `2026-12-19T00:00:0${second}Z`;
      if ((parseTimestampNs(time) ?? 0n) < since) continue;
      const line = Buffer.from(text).toString("base64");
      yield JSON.stringify({ stream: "stdout", time, line });
    }
    if (node.lost) throw failure("unavailable", "the node is lost");
  });
  const read = (follow: boolean, sinceNs: bigint | null = null) =>
    logs
      .serviceLogs({ store }, "s1", {
        follow,
        stdout: true,
        stderr: true,
        tail: -1,
        sinceNs,
        untilNs: null,
        signal: new AbortController().signal,
      })
      [Symbol.asyncIterator]();
  return { containers, task, read, node, clock };
}

async function texts(lines: AsyncIterator<{ line: Uint8Array }>, count: number): Promise<string[]> {
  const found: string[] = [];
  while (found.length < count) {
    const { value, done } = await lines.next();
    if (done === true) break;
    found.push(Buffer.from(value.line).toString());
  }
  return found;
}

test("follows a starting task once its container exists", async () => {
  const { containers, task, read } = cluster();
  containers.set("old", [[1, "old"]]);
  task("old", "running");
  const lines = read(true);
  expect(await texts(lines, 1)).toEqual(["old"]);
  task("new", "starting");
  const next = texts(lines, 1);
  // The worker reports the task as starting before it creates the container.
  await new Promise((resolve) => setImmediate(resolve));
  containers.set("new", [[1, "new"]]);
  task("new", "running");
  expect(await next).toEqual(["new"]);
  await lines.return?.();
});

test("reconnects to a lost node and resumes after the last received line", async () => {
  const { containers, task, read, node, clock } = cluster();
  const written: Written = [
    [1, "one"],
    [2, "two"],
  ];
  containers.set("a", written);
  task("a", "running");
  node.lost = true;
  const lines = read(true);
  expect(await texts(lines, 2)).toEqual(["one", "two"]);
  // The third line has the same timestamp as the second.
  written.push([2, "three"], [3, "four"]);
  node.lost = false;
  const rest = texts(lines, 2);
  await clock.advance(1_000);
  expect(await rest).toEqual(["three", "four"]);
  await lines.return?.();
});

test("without follow, returns the lines of all started tasks and reports the ones that are missing", async () => {
  const { containers, task, read, node } = cluster();
  for (const [id, state] of [
    ["a", "complete"],
    ["b", "starting"],
    ["c", "preparing"],
  ] as const) {
    containers.set(id, [[1, id]]);
    task(id, state);
  }
  expect((await texts(read(false), 9)).sort()).toEqual(["a", "b"]);
  node.lost = true;
  await expect(texts(read(false), 9)).rejects.toThrow("the node is lost");
});

test("with a start time, a node of an earlier release still sends the logs of its containers", async () => {
  const { containers, task, read } = cluster();
  containers.set("t1", [
    [1, "early"],
    [3, "late"],
  ]);
  task("t1", "running");
  expect(await texts(read(false, parseTimestampNs("2026-12-19T00:00:02Z")), 9)).toEqual(["late"]);
});
