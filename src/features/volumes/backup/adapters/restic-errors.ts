/**
 * Explains why restic failed. It matches the output, because restic 0.14 exits with code 1 for
 * almost every failure.
 */
import { ShoalError } from "../../../../lib/errors.ts";
import { type BackupRepository, redactCredentials } from "../../model/backup-repository.ts";

export type ResticProblem = keyof typeof explanations | "other";

const explanations = {
  "not-installed": "restic is not installed on the node; install the package restic",
  password: "wrong password: RESTIC_PASSWORD does not open the repository",
  locked: "the repository is locked by another restic process",
  full: "no space left on device",
  incomplete: "the backup lacks files that could not be read",
  missing: "the repository does not exist",
  rejected: "the server rejects the credentials in the secret",
  damaged: "the repository is damaged",
} as const;
/** The words with which each kind of store says that the file `config` or its bucket is not there. */
const missingPattern =
  /unable to open config file.*(?:no such file or directory|(?:stat: file|<config\/>|The specified (?:key|bucket|blob|container)) does not exist)/;
const rejectedPattern =
  /access key id|signature we calculated|access denied|HTTP response \(40[13]\)|Permission denied \(publickey/i;
const damagedPattern = /ciphertext verification failed|Pack ID does not match|damaged pack files/;
/** The maximum length of restic's own text in an error message. */
const detailLengthMax = 400;

export class ResticError extends ShoalError {
  readonly problem: ResticProblem;

  constructor(command: string, exitCode: number, output: string, repository: BackupRepository) {
    const problem = classify(command, exitCode, output);
    const summary = summarize(redactCredentials(repository, output));
    const detail = `restic ${command}: ${summary || `exit code ${exitCode}`}`;
    const isLocal = problem === "missing" && repository.location.kind === "directory";
    const place = isLocal ? " on this node, although the directory may exist on another one" : "";
    super(
      problem === "missing" ? "not-found" : "failed-precondition",
      problem === "other" ? detail : `${explanations[problem]}${place} (${detail})`,
    );
    this.problem = problem;
  }
}

export function hasResticProblem(error: unknown, problem: ResticProblem): boolean {
  return error instanceof ResticError && error.problem === problem;
}

function classify(command: string, exitCode: number, output: string): ResticProblem {
  if (exitCode === 127) return "not-installed";
  if (exitCode === 12 || output.includes("wrong password or no key found")) return "password";
  if (exitCode === 11 || output.includes("repository is already locked")) return "locked";
  if (output.includes("no space left on device")) return "full";
  if (exitCode === 3 && command === "backup") return "incomplete";
  if (rejectedPattern.test(output)) return "rejected";
  if (exitCode === 10 || missingPattern.test(output)) return "missing";
  return damagedPattern.test(output) ? "damaged" : "other";
}

/** Returns the distinct lines of the error output as one line, without stack traces. */
function summarize(output: string): string {
  const lines = output
    .split("\n")
    .filter((line) => !/^(?:\t|github\.com\/|main\.|runtime\.|golang\.org\/)/.test(line))
    .map((line) =>
      extractMessage(line)
        .replace(/^Fatal: /, "")
        .replace(/\s+/g, " ")
        .trim(),
    )
    .filter((line) => line !== "");
  const text = [...new Set(lines)].join("; ");
  if (text.length <= detailLengthMax) return text;
  return `${text.slice(0, detailLengthMax / 2)} ... ${text.slice(-detailLengthMax / 2)}`;
}

/** With `--json`, restic reports some errors as JSON objects. */
function extractMessage(line: string): string {
  try {
    const { message, error, item } = JSON.parse(line);
    return String(message ?? error?.message ?? (item ? `cannot read ${item}` : line));
  } catch {
    return line;
  }
}
