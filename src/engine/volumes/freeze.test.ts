import { expect, test } from "vitest";
import { aMount, aTaskSpec } from "../../model/testing/rows.ts";
import { settle } from "../../worker/testing/fake-clock.ts";
import { EngineFixture } from "../testing/engine-fixture.ts";

async function setUp() {
  const fixture = await EngineFixture.open();
  const { control, freezer } = fixture.engine;
  const create = (name: string, source = "db", readOnly = false) => {
    const mounts = [aMount({ kind: "volume", source, target: "/data", readOnly })];
    const spec = { ...aTaskSpec().container, image: "busybox", mounts };
    return fixture.create({}, { name, spec });
  };
  const run = async (...args: Parameters<typeof create>) => {
    const id = await create(...args);
    await control.start(id);
    return id;
  };
  const pausedNames = async () => {
    await settle();
    return (await fixture.engine.list()).filter(({ paused }) => paused).map(({ name }) => name);
  };
  return { fixture, control, freezer, create, run, pausedNames };
}
type Setup = Awaited<ReturnType<typeof setUp>>;

test("only the writers of the volume are paused, and a user's pause outlasts the freeze", async () => {
  const { fixture, control, freezer, run, pausedNames } = await setUp();
  await run("writer");
  await run("reader", "db", true);
  await run("other", "cache");
  const heldId = await run("held");
  await control.pause(heldId);
  const held = fixture.core.containers.get(heldId);
  if (held !== undefined) held.state = { ...held.state, status: "paused" };
  const freeze = await freezer.freeze("db", 30_000);
  expect(await pausedNames()).toEqual(["writer", "held"]);
  expect(await freeze.release()).toEqual({ held: true });
  expect(await freeze.release()).toEqual({ held: true });
  expect(await pausedNames()).toEqual(["held"]);
});

test.for<[string, (setup: Setup) => Promise<unknown>]>([
  ["the pause reached its limit of 30s", ({ fixture }) => fixture.clock.advance(30_000)],
  ["container first was resumed or stopped", ({ control }) => control.unpause("first")],
  ["container first was resumed or stopped", ({ control }) => control.kill("first", "")],
  ["another container mounted the volume", ({ run }) => run("late")],
])("the freeze ends early and resumes all containers: %s", async ([reason, disturb]) => {
  const setup = await setUp();
  await setup.run("first");
  await setup.run("second");
  const freeze = await setup.freezer.freeze("db", 30_000);
  await disturb(setup);
  expect(await setup.pausedNames()).toEqual([]);
  expect(freeze.signal.aborted).toBe(true);
  expect(await freeze.release()).toEqual({ held: false, reason });
});

test("a second freeze waits for the first", async () => {
  const { freezer, run, pausedNames } = await setUp();
  await run("writer");
  const first = await freezer.freeze("db", 30_000);
  const second = freezer.freeze("db", 30_000);
  expect(await first.release()).toEqual({ held: true });
  const freeze = await second;
  expect(await pausedNames()).toEqual(["writer"]);
  expect(await freeze.release()).toEqual({ held: true });
});

test("a pause whose response is lost is undone, and the next freeze works", async () => {
  const { fixture, freezer, run, pausedNames } = await setUp();
  await run("first");
  await run("second");
  fixture.core.crashingCalls.add("pause");
  await expect(freezer.freeze("db", 30_000)).rejects.toThrow("pausing the containers of volume db");
  expect(fixture.core.calls.filter((call) => call === "resume")).toHaveLength(2);
  expect(await pausedNames()).toEqual([]);
  expect(await (await freezer.freeze("db", 30_000)).release()).toEqual({ held: true });
});
