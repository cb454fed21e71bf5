import { expect, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import type { FeatureToManager } from "../../../wire/session.ts";
import type { AgentContext } from "../../../worker/agent-part.ts";
import { anAssignedTask } from "../../../worker/testing/fakes.ts";
import { stackLabel } from "../../access/model/user.ts";
import type { StackOrder } from "../model/orders.ts";
import { type StackHost, StackOrdersPart, stopWaitMsMax } from "./agent-part.ts";

const deletion = { volumes: "marked", copyIds: [], keptVolumes: [] } as const;
const order: StackOrder = { lifetimeId: "id", stack: "st", deletion };
const outcomes = [{ kind: "volume", name: "st_data" }] as const;
const report = { kind: "stack-report", lifetimeId: "id", outcomes };
const aTask = (stack: string) => anAssignedTask(stack, { serviceLabels: { [stackLabel]: stack } });

function open(overrides: Partial<StackHost> = {}) {
  const [clock, sent, calls] = [createTestClock(), [] as FeatureToManager[], [] as string[]];
  const host: StackHost = {
    hasTaskContainers: async () => false,
    release: async (id) => void calls.push(`release ${id}`),
    async delete() {
      calls.push("delete");
      return { outcomes, hasFailed: false };
    },
    ...overrides,
  };
  const context: Partial<AgentContext> = {
    clock,
    log: silentLog,
    send: (message) => void sent.push(message),
    retryTasks: () => void calls.push("retry"),
  };
  const part = new StackOrdersPart(host, context as AgentContext, async () => {});
  return { part, clock, sent, calls };
}

test("a new task of the name waits until the leader withdraws the order, which runs once", async () => {
  const { part, clock, sent, calls } = open();
  part.firstAssignments({ stackOrders: [order] });
  await clock.advance(1);
  await expect(part.checkTask(aTask("st"))).rejects.toMatchObject({ code: "unavailable" });
  await expect(part.checkTask(aTask("other"))).resolves.toBeUndefined();
  // The leader has changed before it stored the report.
  part.firstAssignments({ stackOrders: [order] });
  expect(sent).toEqual([report, report]);
  part.receive({ kind: "stack-orders", orders: [] });
  await expect(part.checkTask(aTask("st"))).resolves.toBeUndefined();
  expect(calls).toEqual(["delete", "retry"]);
});

test("the deletion waits for the stack's containers, but not for ever", async () => {
  const { part, clock, sent } = open({ hasTaskContainers: async () => true });
  part.receive({ kind: "stack-orders", orders: [order] });
  await clock.advance(stopWaitMsMax - 1_000);
  expect(sent).toEqual([]);
  await clock.advance(2_000);
  expect(sent).toEqual([report]);
});

test("an error that lasts is reported, and does not hold the name", async () => {
  const { part, clock, sent } = open({ delete: () => Promise.reject(new Error("EIO")) });
  part.receive({ kind: "stack-orders", orders: [order] });
  await clock.advance(60_000);
  expect(sent).toMatchObject([{ outcomes: [{ reason: "cleaning up failed: EIO" }] }]);
});

test("the order for a stack that became permanent deletes nothing and holds no task", async () => {
  const { part, clock, sent, calls } = open();
  part.receive({ kind: "stack-orders", orders: [{ ...order, deletion: null }] });
  await expect(part.checkTask(aTask("st"))).resolves.toBeUndefined();
  await clock.advance(1);
  expect([calls, sent]).toEqual([["release id"], [{ ...report, outcomes: [] }]]);
});
