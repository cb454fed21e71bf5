/** The files of the searches at one commit. Each search is named after its first seed. */
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import type { Case } from "./cases.ts";
import type { Result } from "./schedule.ts";

/** Returns the first seed of the search that has made progress last, or null if there is none. */
export function findLastSearch(directory: string): number | null {
  const names = existsSync(directory) ? readdirSync(directory) : [];
  const readTime = (name: string) => statSync(join(directory, name)).mtimeMs;
  const journals = names.filter((name) => /^\d+\.jsonl$/.test(name));
  const [last] = journals.toSorted((a, b) => readTime(b) - readTime(a));
  return last === undefined ? null : Number.parseInt(last, 10);
}

export class Journal {
  /** The results that the journal had when it was opened. */
  readonly earlier: readonly Result[];
  readonly #directory: string;
  readonly #path: string;

  constructor(directory: string, from: number) {
    this.#directory = directory;
    this.#path = join(directory, `${from}.jsonl`);
    mkdirSync(directory, { recursive: true });
    appendFileSync(this.#path, "");
    const content = readFileSync(this.#path);
    // A kill may have cut the last line short. Its seed runs again.
    const length = content.lastIndexOf("\n") + 1;
    truncateSync(this.#path, length);
    const lines = content.toString("utf8", 0, length).split("\n").slice(0, -1);
    this.earlier = lines.map((line) => JSON.parse(line) as Result);
  }

  add(result: Result): void {
    appendFileSync(this.#path, `${JSON.stringify(result)}\n`);
  }

  findingPath({ simulator, seed }: Case): string {
    return join(this.#directory, `${simulator}-${seed}.txt`);
  }

  writeFinding(one: Case, text: string): void {
    const path = this.findingPath(one);
    writeFileSync(`${path}.new`, text);
    renameSync(`${path}.new`, path);
  }
}
