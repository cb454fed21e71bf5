/**
 * Helpers for test virtual machines: their storage, the package that they install, and the command
 * that creates them.
 */
import { readdirSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { checkout, must, programs } from "./command.ts";

export const storage: string = process.env["VM_STORAGE"] ?? "/var/tmp/shoal-virtual-machines";
/** The timeout for one step, sized for an emulated CPU on a busy host. */
export const stepMs = 1_800_000;

let packageFile = "";

/**
 * Builds Shoal's Debian package from this checkout. Machines that are created afterward install it.
 */
export async function makePackage(): Promise<void> {
  const folder = join(storage, "package");
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder, { recursive: true });
  const env = { SHOAL_CORE: join(checkout, "native/target/release/shoal-core") };
  await must(join(checkout, "script/package"), [folder], { env, timeoutMs: stepMs });
  packageFile = join(folder, readdirSync(folder).find((name) => name.endsWith(".deb")) ?? "");
}

/** Runs a `shoal machine` command that must succeed. */
export async function machine(...args: readonly string[]): Promise<string> {
  return await must(join(programs, "shoal"), ["machine", ...args], {
    env: { MACHINE_STORAGE_PATH: storage, SHOAL_PACKAGE: packageFile },
    timeoutMs: stepMs,
  });
}
