import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { listTasks } from "../../../manager/common/all-tasks.ts";
import { aTask } from "../../../model/testing/rows.ts";
import { createStore } from "../../../store/store.ts";
import { countRowReads } from "../../../store/testing/row-reads.ts";
import type { UserSpec } from "../model/user.ts";
import { restrictView } from "./visibility.ts";

test("a user's list of tasks pauses between the tasks of other stacks, and leaves them out", async () => {
  const inStack = (id: string, stack: string) =>
    aTask(id, { serviceLabels: { "com.docker.stack.namespace": stack } });
  const tasks = Array.from({ length: 4_000 }, (_, at) => inStack(`a${at}`, "other"));
  const store = createStore([]);
  store.load({ index: 1, tables: { tasks: [...tasks, inStack("z", "shop")] } });
  const user = { role: "deployer", stacks: ["shop"] } as unknown as UserSpec;
  const steps = listTasks(restrictView(store.view(), user));
  expect(await countRowReads(() => steps.next())).toBeLessThan(2_000);
  expect(runToCompletion(steps).map(({ id }) => id)).toEqual(["z"]);
});
