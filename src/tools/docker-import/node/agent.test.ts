/** Runs the agent as a user who may use dockerd's socket, but not read its data root. */
import { afterAll, expect, test, vi } from "vitest";
import { createScriptedSwarm } from "../testing/scripted-swarm.ts";

const denied = "EACCES: permission denied, opendir '/var/lib/docker/volumes/db/_data'";
vi.hoisted(() => vi.resetModules());
afterAll(() => {
  vi.doUnmock("./volume-files.ts");
  vi.resetModules();
});
vi.mock("./volume-files.ts", async (importOriginal) => ({
  ...(await importOriginal<object>()),
  inspectDirectory: () => Promise.reject(new Error(denied)),
}));

test.for([
  [1000, `${denied}; the import needs root on every node, so log in as root or use --sudo`],
  [0, denied],
] as const)("a permission error of the user %i reads: %s", async ([uid, message], context) => {
  const { session } = await createScriptedSwarm(context);
  const geteuid = vi.spyOn(process as { geteuid: () => number }, "geteuid").mockReturnValue(uid);
  context.onTestFinished(() => geteuid.mockRestore());
  await expect(session.operations("b").inspectDirectories(["/db"])).rejects.toMatchObject({
    message,
  });
});
