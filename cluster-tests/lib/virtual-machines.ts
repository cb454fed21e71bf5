/** Virtual machines of the tests: where they are kept, the package that they get, and the command that makes them. */
import { readdirSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { checkout, must, programs } from "./command.ts";

export const storage: string = process.env["VM_STORAGE"] ?? "/var/tmp/shoal-virtual-machines";
/** An emulated processor on a busy box: no step that goes on takes longer. */
export const stepMs = 1_800_000;

let packageFile = "";

/** Makes Shoal's Debian package from this checkout, for machines that are made from then on. */
export async function makePackage(): Promise<void> {
  const folder = join(storage, "package");
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder, { recursive: true });
  const env = { SHOAL_CORE: join(checkout, "native/target/release/shoal-core") };
  await must(join(checkout, "script/package"), [folder], { env, timeoutMs: stepMs });
  packageFile = join(folder, readdirSync(folder).find((name) => name.endsWith(".deb")) ?? "");
}

/** `shoal machine` with these words, which must succeed. */
export async function machine(...args: readonly string[]): Promise<string> {
  return await must(join(programs, "shoal"), ["machine", ...args], {
    env: { MACHINE_STORAGE_PATH: storage, SHOAL_PACKAGE: packageFile },
    timeoutMs: stepMs,
  });
}
