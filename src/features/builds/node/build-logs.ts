/** Keeps the end of each build's output, in memory while it runs and in a file afterward. */
import { createHash, randomBytes } from "node:crypto";
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { readJson, writeFileAtomic } from "../../../io/files/atomic-files.ts";
import type { Clock } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import {
  type BuildJson,
  buildLogsMax,
  outputLengthMax,
  stackBuildLogsMax,
} from "../model/build-log.ts";

/** The ID, which begins with the time, and the hash of the stack's name. */
const fileNamePattern = /^[\da-f]{20}-[\da-f]{64}\.json$/;

export class BuildLogs {
  readonly #directory: string;
  readonly #clock: Pick<Clock, "now">;
  readonly #log: Log;
  /** By the name of the build's file. */
  readonly #running = new Map<string, () => BuildJson>();

  constructor(directory: string, clock: Pick<Clock, "now">, log: Log) {
    this.#directory = directory;
    this.#clock = clock;
    this.#log = log;
  }

  /** Runs a build and records what it prints. A record that cannot be stored does not fail the build. */
  async record<T extends { readonly imageId: string }>(
    stack: string,
    name: string,
    run: (print: (text: string) => void) => Promise<T>,
  ): Promise<T> {
    const start = new Date(this.#clock.now());
    const id = start.getTime().toString(16).padStart(12, "0") + randomBytes(4).toString("hex");
    const file = id + toSuffix(stack);
    let output = "";
    const print = (text: string) => {
      output += text;
      // Trimming copies the text, so it is not done for each line.
      if (output.length > 4 * outputLengthMax) output = output.slice(-2 * outputLengthMax);
    };
    const describe = (State: BuildJson["State"], ImageID: string | null = null): BuildJson => ({
      ID: id,
      Name: name,
      StartedAt: start.toISOString(),
      State,
      ImageID,
      Output: output.slice(-outputLengthMax),
      IsTruncated: output.length > outputLengthMax,
    });
    this.#running.set(file, () => describe("running"));
    try {
      await this.#store(stack, file, describe("interrupted"));
      const result = await run(print);
      await this.#store(stack, file, describe("succeeded", result.imageId));
      return result;
    } catch (error) {
      print(`${errorMessage(error)}\n`);
      await this.#store(stack, file, describe("failed"));
      throw error;
    } finally {
      this.#running.delete(file);
    }
  }

  /** Returns the build with this ID and its output, or for null all builds of the stack without it. */
  async read(stack: string, id: string | null): Promise<readonly BuildJson[]> {
    const suffix = toSuffix(stack);
    const files = [...new Set([...(await this.#listFiles()), ...this.#running.keys()])].filter(
      (file) => (id === null ? file.endsWith(suffix) : file === id + suffix),
    );
    const builds: BuildJson[] = [];
    for (const file of files.slice(-stackBuildLogsMax)) {
      const build = this.#running.get(file)?.() ?? (await this.#readFile(file));
      if (build === null) continue;
      const { Output: _, ...summary } = build;
      builds.push(id === null ? summary : build);
    }
    return builds;
  }

  async #readFile(file: string): Promise<BuildJson | null> {
    try {
      return (await readJson(join(this.#directory, file))) as BuildJson | null;
    } catch (error) {
      this.#log.warn({ error, file }, "reading the output of a build failed");
      return null;
    }
  }

  /** Oldest first. */
  async #listFiles(): Promise<readonly string[]> {
    const names = await readdir(this.#directory).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return [];
      throw error;
    });
    return names.filter((name) => fileNamePattern.test(name)).sort();
  }

  async #store(stack: string, file: string, build: BuildJson): Promise<void> {
    try {
      await writeFileAtomic(join(this.#directory, file), JSON.stringify(build));
      const [files, suffix] = [await this.#listFiles(), toSuffix(stack)];
      const own = files.filter((name) => name.endsWith(suffix)).slice(0, -stackBuildLogsMax);
      const others = files.filter((name) => !own.includes(name)).slice(0, -buildLogsMax);
      for (const name of [...own, ...others])
        await rm(join(this.#directory, name), { force: true });
    } catch (error) {
      this.#log.warn({ error, stack }, "storing the output of a build failed");
    }
  }
}

function toSuffix(stack: string): string {
  return `-${createHash("sha256").update(stack).digest("hex")}.json`;
}
