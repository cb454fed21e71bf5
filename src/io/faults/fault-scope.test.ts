/**
 * Tests that an uncaught error fails only the work in its scope, and stops the process if it has no
 * scope. Each case runs in a child process.
 */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { rolldown } from "rolldown";
import { afterAll, beforeAll, expect, test } from "vitest";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "shoal-fault-scope-"));
  const input = join(import.meta.dirname, "fault-scope.ts");
  const bundle = await rolldown({ input, platform: "node" });
  await bundle.write({ file: join(directory, "scope.cjs"), format: "cjs" });
  await bundle.close();
});
afterAll(() => rm(directory, { recursive: true }));

/**
 * Runs the code `inside` in a scope that stays open, and the code `outside` concurrently with it.
 */
function run(inside: string, outside = ""): Promise<{ code: unknown; out: string }> {
  const program = `
    const { containFault, inFaultScope, outsideFaultScopes } = require("./scope.cjs");
    const onFault = (error) => containFault(error) || process.exit(70);
    process.on("uncaughtException", onFault).on("unhandledRejection", onFault);
    const log = { error: ({ error }) => console.log("logged", /\\n +at /.test(error.stack)) };
    const fault = () => { throw new Error("broken"); };
    inFaultScope("builder", log, async (signal) => {
      signal.onabort = () => console.log("aborted");
      await null;
      ${inside};
      await new Promise(() => {});
    }).catch((error) => console.log(error.code, error.message));
    ${outside}`;
  return new Promise((resolve) => {
    execFile(process.execPath, ["-e", program], { cwd: directory }, (error, out) =>
      resolve({ code: error?.code ?? 0, out }),
    );
  });
}

test.each([
  ["an exception in a callback", "setImmediate(fault)"],
  ["an unhandled rejection", "Promise.resolve().then(fault)"],
  ["a stream error", 'new stream.PassThrough().destroy(new Error("broken"))'],
])("%s fails only its scope", async (_, inside) => {
  const out = "logged true\naborted\ninternal the builder failed unexpectedly: broken\n";
  expect(await run(inside)).toEqual({ code: 0, out });
});

test.each([
  ["beside an open scope", "", "setImmediate(fault)"],
  [
    "in shared state that a scope calls",
    "outsideFaultScopes({ run: () => setImmediate(fault) }).run()",
    "",
  ],
])("a fault %s stops the process", async (_, inside, outside) => {
  expect(await run(inside, outside)).toEqual({ code: 70, out: "" });
});
