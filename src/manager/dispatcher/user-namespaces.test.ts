import { expect, test } from "vitest";
import { updateRow } from "../../store/actions.ts";
import { setUp } from "../testing/dispatcher-fixture.ts";
import { testDescription } from "../testing/rows.ts";

const current = testDescription({ userNamespaces: { problem: null, mapsTmpfs: true } });

test.each([
  ["an earlier", "assigned", "ready", testDescription()],
  ["an earlier", "running", "running", testDescription()],
  ["this", "assigned", "running", current],
] as const)(
  "a node that returns with %s release gets its %s task with a user namespace as %s",
  async (_release, state, desired, description) => {
    const { proposer, clock, addTask, task, node, connect } = setUp();
    addTask("t", "n1", state);
    proposer.commit([
      updateRow("nodes", node("n1"), { description: current }),
      updateRow("tasks", task("t"), { serviceLabels: { "shoal.userns": "on" } }),
    ]);
    const { sent } = connect("n1", { description });
    await clock.advance(100);
    expect(JSON.stringify(sent).match(/(?<="desired":")\w+/g)).toEqual([desired]);
  },
);

test("a node learns that a task may run without the namespace that it prefers", async () => {
  const { proposer, clock, addTask, task, connect } = setUp();
  addTask("t", "n1");
  const fields = { serviceLabels: { "shoal.userns.source": "expiry" }, hostIdsReason: "too old" };
  proposer.commit([updateRow("tasks", task("t"), fields)]);
  const { sent } = connect("n1");
  await clock.advance(100);
  expect(JSON.stringify(sent)).toMatch(/"desired":"running".*"hostIdsReason":"too old"/);
});
