import { expect, test } from "vitest";
import { groupRepeatedExits } from "./event-groups.ts";
import type { EventRow } from "./page/activity.ts";

function container(name: string, time: number, actions: string, exitCode = "3"): EventRow[] {
  return actions.split(" ").map((action) => ({
    key: `${name} ${action}`,
    time,
    node: "w1",
    type: "container",
    action,
    actorId: name,
    attributes: { name, ...(action === "die" && { exitCode }) },
  }));
}

test("a crash loop becomes its last exit, and the running container keeps its events", () => {
  const running = container("web.1.d", 40, "create start");
  const crashes = ["a", "b", "c"].flatMap((id, index) =>
    container(`web.1.${id}`, 10 * index, "create start die destroy"),
  );
  expect(groupRepeatedExits([...crashes, ...running])).toMatchObject([
    ...running,
    { key: "web.1.c die", repeats: { count: 3, since: 0 } },
  ]);
});

test("stopped containers, other slots and other exit codes are not grouped", () => {
  const events = [
    ...container("web.1.a", 1, "kill die"),
    ...container("web.1.b", 2, "kill die"),
    ...container("web.1.c", 3, "die"),
    ...container("web.1.d", 4, "die", "1"),
    ...container("web.2.e", 5, "die"),
  ];
  expect(groupRepeatedExits(events)).toEqual(events);
});

test("a group says that its containers ran out of memory", () => {
  const events = [...container("db.1.a", 1, "oom die"), ...container("db.1.b", 2, "oom die")];
  expect(groupRepeatedExits(events)).toMatchObject([{ action: "oom", repeats: { count: 2 } }]);
});
