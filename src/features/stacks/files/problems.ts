/** Collects the problems of a stack's files, so that one run reports all of them. */

import { abbreviate } from "../../../lib/abbreviate.ts";
import { joinAdvice, named, withCode } from "../../../lib/advice.ts";
import { type ErrorCode, failure, ShoalError } from "../../../lib/errors.ts";
import type { YamlNode } from "./yaml-node.ts";

/** @limit Stacks and revisions: Problems of a stack's files that one run reports. */
export const problemsMax = 50;
/** The length of each message in a list of problems, in characters. */
const listedLengthMax = 600;
const refusalCodes: readonly ErrorCode[] = [
  "conflict",
  "failed-precondition",
  "forbidden",
  "out-of-sequence",
  "unauthorized",
  "unavailable",
];

export interface Problem {
  readonly error: ShoalError;
  /** The path of the key that was being read, or "". The message may name a deeper one. */
  readonly key: string;
  /** The file. Without it, the problem is in the last file that has the key. */
  readonly path?: string;
  /** The key whose line is shown, if the files have it. */
  readonly lineKey?: string;
  /** The key is not allowed, so leaving it out changes no setting. */
  readonly isUnknownKey?: true;
}

/** One variable is one problem, however many keys use it. */
export class MissingVariable extends ShoalError {
  readonly variable: string;

  constructor(message: string, variable: string) {
    super("invalid", { ...named("variable", variable), text: message, code: "missing-variable" });
    this.variable = variable;
  }
}

/** Records a problem. The reader then continues without the invalid value. */
export type Report = (problem: Problem) => void;

/** The `Report` of a caller that needs only the first problem. */
export const throwProblem: Report = ({ error }) => {
  throw error;
};

/** Ends the reading, because the problems that are already reported would cause many false ones. */
export class StopReading extends Error {}

/** Returns the result of `read`, or reports its error and returns undefined. */
export function attempt<T>(report: Report, key: string, read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    report({ error, key });
    return undefined;
  }
}

/** Reads every item of a list. If one is invalid, the result is empty, so no item changes its index. */
export function attemptEach<T>(report: Report, list: YamlNode, read: (item: YamlNode) => T): T[] {
  const items = list.list().map((item) => attempt(report, item.keyPath, () => read(item)));
  return items.includes(undefined) ? [] : (items as T[]);
}

export interface LocatedProblem {
  /** The position of the file among all files, and the line in it. */
  readonly position: readonly [file: number, line: number];
  readonly error: ShoalError;
}

export class ProblemList {
  readonly #problems = new Map<string, Problem>();
  #isTruncated = false;

  readonly report: Report = (problem) => {
    // A service is read again for each service that extends it.
    const { path, key, error } = problem;
    const identity =
      error instanceof MissingVariable
        ? error.variable
        : JSON.stringify([path, key, error.message]);
    if (this.#problems.has(identity)) return;
    this.#isTruncated = this.#problems.size === problemsMax;
    if (this.#isTruncated) throw new StopReading();
    this.#problems.set(identity, problem);
  };

  get all(): readonly Problem[] {
    return [...this.#problems.values()];
  }

  /** Returns the result of `read`, or undefined if a problem has ended it. */
  collect<T>(read: () => T): T | undefined {
    try {
      return attempt(this.report, "", read);
    } catch (error) {
      if (!(error instanceof StopReading)) throw error;
      return undefined;
    }
  }

  /** Returns one error with a line for each problem, in the order of the files. */
  toError(locate: (problem: Problem) => LocatedProblem): ShoalError {
    const errors = this.all
      .map(locate)
      .sort(({ position: a }, { position: b }) => a[0] - b[0] || a[1] - b[1])
      .map(({ error }) => error);
    const [only] = errors;
    // A refusal for the swarm's state or the user's rights keeps its general code, also with a line.
    const isRefusal = errors.length === 1 && refusalCodes.includes(only?.code ?? "invalid");
    const meaning = joinAdvice(
      [...errors.map(({ advice }) => advice), isRefusal ? "" : withCode("invalid-file", "")],
      "",
    );
    if (errors.length === 1 && only !== undefined) return failure(only.code, meaning, only);
    const lines = errors.map(({ message }) =>
      abbreviate(message, listedLengthMax).trim().replace(/\n+/g, " "),
    );
    const rest = `there are more than ${problemsMax} problems; correct these, and try again`;
    const text = [...lines, ...(this.#isTruncated ? [rest] : [])].join("\n");
    return failure("invalid", { ...meaning, text });
  }
}
