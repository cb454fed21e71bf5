import { expect, test } from "vitest";
import { anEntry } from "../../src/features/alerts/model/testing/rows.ts";
import type { ReceivedEntry } from "../inbox.ts";
import { type Service, SwarmState } from "../state.ts";
import { AlertJudge } from "./alerts.ts";

function judge(env: readonly string[], ...changes: readonly Partial<ReceivedEntry>[]): AlertJudge {
  const TaskTemplate = { ContainerSpec: { Image: "", Env: env } };
  const service: Service = { ID: "s", Spec: { Name: "web", Mode: {}, TaskTemplate } };
  const alerts = new AlertJudge(true);
  alerts.observe(
    new SwarmState({ services: [service], tasks: [], nodes: [], volumes: [] }),
    false,
    0,
  );
  const delivery = { receiver: "all", messageId: "m", receivedAt: 1_000 };
  alerts.check({ entries: changes.map((change) => ({ ...anEntry(), ...delivery, ...change })) });
  return alerts;
}

const flawed = ["FLAW=crash"];

test("the alert of a flawed service passes, and is open until its recovery arrives", () => {
  expect(judge(flawed, {}).listUnresolved()).toHaveLength(1);
  expect(judge(flawed, {}, { State: "resolved" }).listUnresolved()).toEqual([]);
});

test("an update that a user has paused justifies its alert", () => {
  const Spec = { Name: "web", Mode: {}, TaskTemplate: { ContainerSpec: { Image: "" } } };
  const UpdateStatus = { State: "updating", Message: "update held by a user" };
  const services = [{ ID: "s", Spec, UpdateStatus }];
  const alerts = new AlertJudge(true);
  alerts.observe(new SwarmState({ services, tasks: [], nodes: [], volumes: [] }), false, 0);
  const delivery = { receiver: "all", messageId: "m", receivedAt: 1_000 };
  alerts.check({ entries: [{ ...anEntry(), ...delivery, Rule: "SwarmUpdateHeld" }] });
  expect(alerts.listUnresolved()).toHaveLength(1);
});

test("a failed revision that holds a stack justifies the alert of its job, and of no other", () => {
  const TaskTemplate = { ContainerSpec: { Image: "" } };
  const inStack = (stack: string, Name: string, Mode: Service["Spec"]["Mode"]) => ({
    ID: Name,
    Spec: { Name, Mode, TaskTemplate, Labels: { "com.docker.stack.namespace": stack } },
  });
  const Message = "update paused due to failure of revision 2 of its stack";
  const check = (jobStack: string) => () => {
    const services = [
      { ...inStack("blog", "db", {}), UpdateStatus: { State: "paused", Message } },
      inStack(jobStack, "web", { ReplicatedJob: {} }),
    ];
    const alerts = new AlertJudge(true);
    alerts.observe(new SwarmState({ services, tasks: [], nodes: [], volumes: [] }), false, 0);
    const delivery = { receiver: "all", messageId: "m", receivedAt: 1_000 };
    alerts.check({ entries: [{ ...anEntry(), ...delivery, Rule: "SwarmUpdatePaused" }] });
  };
  expect(check("blog")).not.toThrow();
  expect(check("shop")).toThrow(/without trouble/);
});

test("an abort justifies only the alert that its atomic deployment was undone", () => {
  const check = (Cause: string, aborted: string) => () => {
    const alerts = new AlertJudge(true);
    alerts.noteAbort(aborted, 0);
    const delivery = { receiver: "all", messageId: "m", receivedAt: 1_000 };
    alerts.check({
      entries: [{ ...anEntry(), ...delivery, Rule: "SwarmUpdateRolledBack", Cause }],
    });
  };
  const undone = "revision 2 of stack blog was undone in all services";
  expect(check(undone, "web")).not.toThrow();
  expect(check(undone, "db")).toThrow(/without trouble/);
  expect(check("canaries aborted", "web")).toThrow(/without trouble/);
});

const withDown = (...names: string[]) => ({
  Down: names.map((Service) => ({ Service, Volumes: [], Sites: [], IsAsleep: false })),
});

test("an alert may be sent again if it names another service as down", () => {
  expect(judge(flawed, withDown("a"), withDown("a", "b")).judgedCount).toBe(2);
});

test.for<[string[], Partial<ReceivedEntry>[], RegExp]>([
  [[], [{}], /without trouble/],
  [flawed, [{ Rule: "SwarmNodeDown" }], /without trouble/],
  [flawed, [{ receivedAt: 600_000 }], /without trouble/],
  [flawed, [{}, {}], /sent twice/],
  [flawed, [withDown("a", "b"), withDown("a")], /sent twice/],
  [flawed, [{ State: "resolved" }, {}], /sent twice/],
  [flawed, [{ receiver: "shop" }], /something else/],
  [
    flawed,
    [{ receiver: "shop", Subject: { ...anEntry().Subject, Stack: "shop" }, ...withDown("a") }],
    /something else/,
  ],
])("with the variables %j, the messages %j break the promise", ([env, entries, reason]) => {
  expect(() => judge(env, ...entries)).toThrow(reason);
});
