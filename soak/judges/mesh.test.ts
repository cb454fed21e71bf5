import { expect, test } from "vitest";
import { type Service, SwarmState, type Task } from "../state.ts";
import { checkPings, checkTasksKept, pingCount } from "./mesh.ts";

function pingWithout(firstLost: number, lostCount: number): string {
  return Array.from({ length: pingCount }, (_, seq) => seq)
    .filter((seq) => seq < firstLost || seq >= firstLost + lostCount)
    .map((seq) => `64 bytes from 10.0.1.3: seq=${seq} ttl=64 time=0.4 ms\n`)
    .join("");
}

test.each([0, 10, pingCount - 26])(
  "an outage from ping %d may last 5 s, and no longer",
  (first) => {
    expect(() => checkPings(pingWithout(first, 25))).not.toThrow();
    expect(() => checkPings(pingWithout(first, 26))).toThrow("No ping was answered for 5200 ms");
  },
);

test("a task that was replaced breaks the promise", () => {
  const Spec = { ContainerSpec: { Image: "web" } };
  const service: Service = { ID: "s", Spec: { Name: "web", TaskTemplate: Spec, Mode: {} } };
  const withTask = (ID: string) => {
    const task: Task = {
      ID,
      ServiceID: "s",
      Spec,
      DesiredState: "running",
      Status: { State: "running" },
    };
    return new SwarmState({ services: [service], tasks: [task], nodes: [], volumes: [] });
  };
  expect(() => checkTasksKept(withTask("a"), withTask("a"))).not.toThrow();
  expect(() => checkTasksKept(withTask("a"), withTask("b"))).toThrow("restarted a task");
});
