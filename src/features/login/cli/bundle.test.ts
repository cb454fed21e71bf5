/** Runs `shoal login` as the packages contain it, where the bundler decides the order of the modules. */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { findFreePort } from "../../../io/testing/free-port.ts";

const run = promisify(execFile);

test("the bundled command loads the X.509 library, and connects to the manager", async () => {
  const folder = await mkdtemp(join(tmpdir(), "shoal-bundle-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const program = join(folder, "shoal.cjs");
  const script = `import { bundle } from "./package/bundle.mjs";
    await bundle("src/cli/main.ts", process.argv[1]);`;
  await run(process.execPath, ["--input-type=module", "--eval", script, program]);
  const manager = `127.0.0.1:${await findFreePort()}`;
  const args = [program, "login", "--ca", `sha256:${"0".repeat(64)}`, manager];
  await expect(run(process.execPath, args, { env: { DOCKER_CONFIG: folder } })).rejects.toThrow(
    `connecting to ${manager}`,
  );
});
