/** Runs commands for tests, and includes their output in the error when they fail. */
import { spawn } from "node:child_process";
import { realpath } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

/**
 * The root of the checkout. This file is in cluster-tests/lib, or in dist/cluster-tests/lib after
 * compilation.
 */
export const checkout: string = ((): string => {
  const here = dirname(fileURLToPath(import.meta.url));
  const up = here.includes(join("dist", "cluster-tests")) ? "../../.." : "../..";
  return resolve(here, up);
})();

/**
 * The directory that contains `shoal` and `shoald`. It is the test bundle (bundle-programs.ts) if
 * there is one, and otherwise the checkout's.
 */
export const programs: string = process.env["SHOAL_PROGRAMS"] ?? join(checkout, "bin");

/** True if long-running tests are enabled with `script/test --long`. */
export const isLong: boolean = process.env["SHOAL_LONG_TESTS"] === "1";

/** The seed of randomized cluster tests. `script/test --seed` sets it. */
export const testSeed: number = Number(process.env["SHOAL_TEST_SEED"] ?? 1);

export interface Outcome {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs a command to completion. Does not throw on a non-zero exit code. */
export async function run(
  command: string,
  args: readonly string[],
  options: {
    readonly env?: Readonly<Record<string, string>>;
    readonly input?: string;
    readonly timeoutMs?: number;
    readonly cwd?: string | undefined;
  } = {},
): Promise<Outcome> {
  return await new Promise((done, reject) => {
    const child = spawn(command, [...args], {
      env: { ...process.env, ...options.env },
      cwd: options.cwd,
      stdio: [options.input === undefined ? "ignore" : "pipe", "pipe", "pipe"],
    });
    let out = "";
    let err = "";
    const { timeoutMs = 60_000 } = options;
    const timer = setTimeout(() => {
      // An assertion on the exit code alone would show only 137.
      const line = [command, ...args].join(" ").slice(0, 500);
      process.stderr.write(`Killed after ${timeoutMs} ms: ${line}\n${(out + err).slice(-2_000)}\n`);
      child.kill("SIGKILL");
    }, timeoutMs);
    child.stdout?.on("data", (chunk) => {
      out += String(chunk);
    });
    child.stderr?.on("data", (chunk) => {
      err += String(chunk);
    });
    child.once("error", reject);
    child.once("close", (code, signal) => {
      clearTimeout(timer);
      done({ code: code ?? (signal === "SIGKILL" ? 137 : 1), out, err });
    });
    if (options.input !== undefined) child.stdin?.end(options.input);
  });
}

/** Runs a command that must succeed, and returns its trimmed output. */
export async function must(
  command: string,
  args: readonly string[],
  options: Parameters<typeof run>[2] = {},
): Promise<string> {
  const { code, out, err } = await run(command, args, options);
  if (code !== 0) {
    throw new Error(`${command} ${args.join(" ")}: exit ${code}\n${out}${err}`);
  }
  return out.trim();
}

/**
 * A poll pauses three times as long as its last look took, within these limits. A look that starts
 * a program would otherwise take the CPU from the nodes for which it waits.
 */
const pauseMsMin = 50;
const pauseMsMax = 750;

/** Polls `look` until it returns neither null nor false. The timeout error says what was awaited. */
export async function until<T>(
  what: string,
  look: () => Promise<T | null>,
  timeoutMs = 30_000,
): Promise<T> {
  const started = Date.now();
  let last = "";
  for (;;) {
    const lookedAt = performance.now();
    try {
      const found = await look();
      if (found !== null && found !== false) return found;
    } catch (error) {
      last = String(error);
    }
    if (Date.now() - started > timeoutMs) {
      throw new Error(`waited ${timeoutMs} ms in vain for ${what}${last ? `: ${last}` : ""}`);
    }
    const pauseMs = Math.min(pauseMsMax, Math.max(pauseMsMin, 3 * (performance.now() - lookedAt)));
    await new Promise((next) => setTimeout(next, pauseMs));
  }
}

/** Returns the real path of a program on PATH, or "" if there is none. */
export async function findProgram(name: string): Promise<string> {
  const path = (await run("sh", ["-c", `command -v ${name}`])).out.trim();
  return path && (await realpath(path));
}
