/** The results that Docker 29 has given, so that a comparison does not need Docker again. */
import { createHash } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { checkout } from "../../cluster-tests/lib/command.ts";
import * as fixtures from "./case.ts";
import type { BuildResult } from "./describe.ts";

/** It has the fixed cases and the first `recordedSeeds` seeds, which the tests build. */
export const recordingPath: string = join(checkout, "conformance/dockerfiles/docker-29.jsonl");
export const recordedSeeds = 40;

type Entry = BuildResult & { readonly name: string; readonly inputs: string };

export class Recording {
  readonly #path: string;
  readonly #entries: Map<string, Entry>;

  constructor(path: string) {
    this.#path = path;
    const lines = existsSync(path) ? readFileSync(path, "utf8").split("\n").filter(Boolean) : [];
    const entries = lines.map((line) => JSON.parse(line) as Entry);
    this.#entries = new Map(entries.map((entry) => [entry.name, entry]));
  }

  /** Returns null if the case is new, or if it or the common files have changed. */
  find(one: fixtures.DockerfileCase): BuildResult | null {
    const entry = this.#entries.get(one.name);
    return entry?.inputs === digestInputs(one) ? entry : null;
  }

  add(one: fixtures.DockerfileCase, result: BuildResult): void {
    this.#entries.set(one.name, { name: one.name, inputs: digestInputs(one), ...result });
    const lines = [...this.#entries.values()].map((entry) => `${JSON.stringify(entry)}\n`);
    writeFileSync(this.#path, lines.sort().join(""));
  }
}

function digestInputs(one: fixtures.DockerfileCase): string {
  const { commonFiles, archives, archivedFiles, servedFiles, baseScript, baseImages } = fixtures;
  const inputs = [one, commonFiles, archives, archivedFiles, servedFiles, baseScript, baseImages];
  return createHash("sha256").update(JSON.stringify(inputs)).digest("hex").slice(0, 12);
}
