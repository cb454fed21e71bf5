import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { sleep } from "../../../../lib/clock.ts";
import { errorMessage, failure } from "../../../../lib/errors.ts";
import { FakeClock } from "../../../../worker/testing/fake-clock.ts";
import { managerCheckIntervalMs, slowFailureMs } from "./limits.ts";
import { ManagerPicker } from "./manager-picker.ts";

type State = "serves" | "no-leader" | "no-passwords" | "stopped" | "no-power";

function createPicker(managers: Record<string, State>) {
  const clock = new FakeClock();
  const asked: string[] = [];
  const picker = new ManagerPicker({
    listManagers: () => Object.keys(managers),
    async connect(address, { needsLeader }) {
      asked.push(address);
      const state = managers[address];
      if (state === "serves" || (state === "no-leader" && !needsLeader)) {
        return Object.assign(new PassThrough(), { address });
      }
      if (state === "no-power") await sleep(clock, slowFailureMs);
      throw failure(state === "no-passwords" ? "not-found" : "unavailable", address);
    },
    isReachable: async (address) => managers[address] !== "no-power",
    clock,
  });
  const pick = async () => {
    const picked = picker.connect("registry").then((c) => Reflect.get(c, "address"), errorMessage);
    await clock.advance(slowFailureMs);
    return await picked;
  };
  return { picker, pick, clock, asked };
}

test.each<[Record<string, State>, RegExp]>([
  [{ b: "serves", a: "serves" }, /^a$/],
  [{ a: "stopped", b: "no-passwords", c: "serves" }, /^c$/],
  [{ a: "no-leader", b: "serves" }, /^b$/],
  [{ a: "no-power", b: "no-leader" }, /^b$/],
  [{ a: "no-passwords" }, /set registry and registry-htpasswd/],
  [{ a: "no-power" }, /^no manager can serve the registry/],
])("among %j", async (managers, expected) => {
  expect(await createPicker(managers).pick()).toMatch(expected);
});

test("a manager without power loses its connections, and is not waited for until it returns", async () => {
  const managers: Record<string, State> = { a: "serves", b: "serves" };
  const { picker, pick, clock, asked } = createPicker(managers);
  const connection = await picker.connect("dashboard");
  managers["a"] = "no-power";
  await clock.advance(managerCheckIntervalMs);
  expect([connection.destroyed, await pick(), asked]).toEqual([false, "b", ["a", "b"]]);
  await clock.advance(managerCheckIntervalMs);
  expect(connection.destroyed).toBe(true);
  managers["a"] = "serves";
  await clock.advance(managerCheckIntervalMs);
  expect(await pick()).toBe("a");
});
