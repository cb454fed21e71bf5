import { expect, onTestFinished, test } from "vitest";
import { FixtureEngine, type Routes } from "../../../cli/testing/fixture-engine.ts";

const path = "/shoal/v1/volumes/db";
const takenAt = "2026-01-02T03:04:05Z";

/** Serves a volume on w1 that has `state` until a command replaces its data. */
async function serve(state: string, routes: Routes = {}): Promise<FixtureEngine> {
  const volume = {
    Name: "db",
    Node: "w1",
    State: state,
    Notice: "",
    Transfer: null,
    Fallback: null,
  };
  const replace = () => {
    volume.State = "ready";
    return { json: { Snapshot: { ID: "1", Time: takenAt, Size: null } } };
  };
  const engine = await FixtureEngine.open({
    [`GET ${path}`]: () => ({ json: { ...volume, Standby: { Node: "w2", TakenAt: takenAt } } }),
    ...Object.fromEntries(
      ["promote", "restore", "adopt", "forget"].map((verb) => [`POST ${path}/${verb}`, replace]),
    ),
    ...routes,
  });
  onTestFinished(() => engine.close());
  return engine;
}

test.each(["promote -d db", "promote --dry-run db", "restore -d db", "adopt db w2", "forget db"])(
  "volume %s warns that a node that is down or removed may go on writing",
  async (command) => {
    const run = async (state: string) => (await serve(state)).run("volume", ...command.split(" "));
    const warning = (text: RegExp) => ({ code: 0, err: expect.stringMatching(text) });
    expect(await run("unreachable")).toMatchObject(warning(/if w1 is only cut off.*power it off/));
    expect(await run("lost")).toMatchObject(warning(/w1 was removed.*go on writing.*power it off/));
    expect(await run("missing")).toMatchObject({
      code: 0,
      err: expect.not.stringContaining("power it off"),
    });
  },
);

test.each(["-d", "--dry-run"])("volume promote %s prints the manager's warnings", async (flag) => {
  const engine = await serve("missing", {
    [`GET ${path}/promote`]: { json: { Warnings: ["no image"] } },
  });
  expect(await engine.run("volume", "promote", flag, "db")).toMatchObject({
    code: 0,
    err: "WARNING: no image\n",
  });
});
