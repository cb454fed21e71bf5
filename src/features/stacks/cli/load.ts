/** Reads the files of a stack, and reports their problems with the file and the line. */
import { existsSync } from "node:fs";
import { dirname, isAbsolute, relative, resolve } from "node:path";
import { buffer } from "node:stream/consumers";
import { type Cli, warn } from "../../../cli/cli.ts";
import { readEnvFile } from "../../../cli/env-file.ts";
import type { Flags } from "../../../cli/flag.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { readUserFile } from "../../../cli/user-file.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { decodeYaml } from "../../../lib/yaml-text.ts";
import { findSpecProblems } from "../backend/spec-problems.ts";
import { readKeyLines, readYaml } from "../files/adapters/yaml.ts";
import {
  type ComposeFile,
  type ComposeFileSystem,
  readEnvFiles,
  readProject,
  usesComposeFeatures,
} from "../files/compose-project.ts";
import { type DesiredStack, toDesiredStack } from "../files/desired-stack.ts";
import { findObjectKey, type KeyLines, locateProblem } from "../files/error-location.ts";
import {
  attempt,
  type LocatedProblem,
  type Problem,
  ProblemList,
  type Report,
  StopReading,
} from "../files/problems.ts";
import { createStack } from "../files/stack.ts";
import { type LoadedStack, readStack } from "../files/stack-file.ts";
import { YamlError } from "../files/yaml-error.ts";
import type { YamlNode } from "../files/yaml-node.ts";

export interface StackInput {
  readonly stack: DesiredStack;
  /** The text of the file, if it defines the stack without variables, profiles and other files. */
  readonly file: string | null;
  /** Adds the location in the files, and their other problems, to an error from the manager. */
  locate(error: unknown): unknown;
}

/** Reads the files that the flags name, and prints their warnings. */
export async function loadStack(
  cli: Cli,
  argument: string | null,
  flags: Flags,
): Promise<StackInput> {
  if (argument !== null) checkStackName(argument);
  const paths = flags.list("compose-file").flatMap((input) => input.split(","));
  const [first] = paths;
  if (first === undefined) throw failure("invalid", "Specify a Compose file (with --compose-file)");
  const sources = new SourceFiles(cli);
  const problems = new ProblemList();
  const files: ComposeFile[] = [];
  for (const input of paths) {
    const path = resolve(input);
    const bytes = input === "-" ? await buffer(cli.input()) : undefined;
    problems.collect(() => files.push({ path, document: sources.readYaml(path, bytes) }));
  }
  const [envFiles, profiles] = [flags.list("env-file"), flags.list("profile")];
  const hasComposeFlags = envFiles.length > 0 || profiles.length > 0;
  const { report } = problems;
  const toAbsolute = (path: string) => sources.resolve(dirname(resolve(first)), path);
  const read = (): LoadedStack & { readonly name: string | null } => {
    const documents = files.map(({ document }) => document);
    if (hasComposeFlags || documents.some(usesComposeFeatures)) {
      const environment = readEnvFiles(envFiles, cli.env, sources, (text) => warn(cli, text));
      return readProject(files, { name: argument, environment, profiles, files: sources, report });
    }
    const readVariables = (path: string) => readEnvFile(toAbsolute(path));
    const loaded = readStack(documents, cli.env, readVariables, (index, work) => {
      const path = files[index]?.path ?? "";
      const reportInFile: Report = (problem) => report({ path, ...problem });
      const isRead = attempt(reportInFile, "", () => {
        work(reportInFile);
        return true;
      });
      if (isRead === undefined) throw new StopReading();
    });
    return { ...loaded, name: argument };
  };
  const readFile = (path: string, definition: YamlNode) => {
    try {
      return readUserFile(toAbsolute(path)).toString("base64");
    } catch (error) {
      throw definition.child("file").invalid(`: ${(error as Error).message}`);
    }
  };
  const convert = (): DesiredStack => {
    const { name, file, ignored, warnings } = read();
    if (name === null) {
      throw failure(
        "invalid",
        "specify the name of the stack, as an argument or with the key name in the Compose file",
      );
    }
    checkStackName(name);
    const stack = toDesiredStack(
      name,
      createStack(name, { file, path: toAbsolute }, report),
      readFile,
    );
    // The omission of an invalid value can cause false warnings.
    if (problems.all.length > 0) return stack;
    for (const warning of warnings) warn(cli, warning);
    if (ignored.length > 0) warn(cli, `Ignoring unsupported options: ${ignored.join(", ")}\n`);
    return stack;
  };
  const stack = problems.all.length === 0 ? problems.collect(convert) : undefined;
  if (stack === undefined || problems.all.length > 0) {
    problems.collect(() => {
      for (const problem of stack ? findSpecProblems(stack, problems.all) : []) report(problem);
    });
    throw problems.toError((problem) => sources.locate(problem));
  }
  return {
    stack,
    file: hasComposeFlags ? null : sources.findCompleteText(),
    locate: (error) =>
      error instanceof ShoalError ? describeRefusal(error, stack, sources) : error,
  };
}

/**
 * Locates the refusal of an object, and adds the other problems of the services. These never refuse
 * a file by themselves, because a manager of a later release may accept more values.
 */
function describeRefusal(error: ShoalError, stack: DesiredStack, sources: SourceFiles): ShoalError {
  if (findObjectKey(error.message, stack.name) === null) return error;
  const problems = new ProblemList();
  // The CLI's own checks of external objects give one line for each.
  const messages = error.message.split("\n");
  const errors =
    messages.length === 1 ? [error] : messages.map((text) => failure(error.code, text));
  problems.collect(() => {
    const others = new Set(findSpecProblems(stack, []));
    for (const refusal of errors) {
      const key = findObjectKey(refusal.message, stack.name) ?? "";
      const same = [...others].find(
        (other) => other.key === key && refusal.message.includes(escapeLine(other.reason)),
      );
      if (same !== undefined) others.delete(same);
      problems.report({ ...same, error: refusal, key });
    }
    for (const other of others) problems.report(other);
  });
  return problems.toError((problem) => sources.locate(problem));
}

function checkStackName(name: string): void {
  if (/^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/.test(name)) return;
  throw failure("invalid", `invalid stack name: ${JSON.stringify(name)}`);
}

/** An error that already names its file. */
class LocatedError extends ShoalError {}

class SourceFiles implements ComposeFileSystem {
  readonly #cli: Cli;
  readonly #parsed = new Map<
    string,
    { readonly text: string; readonly document: unknown; lines?: KeyLines }
  >();

  constructor(cli: Cli) {
    this.#cli = cli;
  }

  resolve(directory: string, path: string): string {
    const expanded = path.replace(/^~/, () => this.#cli.env["HOME"] ?? "~");
    return isAbsolute(expanded) ? expanded : resolve(directory, expanded);
  }

  exists(path: string): boolean {
    return existsSync(path);
  }

  readText(path: string): string {
    return readUserFile(path).toString("utf8");
  }

  readYaml(path: string, bytes?: Buffer): unknown {
    const cached = this.#parsed.get(path);
    if (cached !== undefined) return cached.document;
    const name = formatPath(path);
    const text = decodeYaml(bytes ?? readUserFile(name), name);
    try {
      const document = readYaml(text, (message) => warn(this.#cli, message));
      this.#parsed.set(path, { text, document });
      return document;
    } catch (error) {
      if (!(error instanceof ShoalError)) throw error;
      const line = error instanceof YamlError ? error.line : 1;
      throw new LocatedError(error.code, `${name}:${line}: ${error.message}`);
    }
  }

  /** Adds the file, the line and the key to the message of a problem. */
  locate(problem: Problem): LocatedProblem {
    const { error, path } = problem;
    const files = [...this.#parsed];
    const keyLines = files.map(([candidate, file]) => {
      if (path !== undefined && path !== candidate) return new Map();
      file.lines ??= readKeyLines(file.text);
      return file.lines;
    });
    const found = error instanceof LocatedError ? null : locateProblem(problem, keyLines);
    if (found === null) return { position: [files.length, 0], error };
    const { file, line } = found;
    const key = error.message.includes(found.key) ? "" : `${found.key}: `;
    const message = `${formatPath(files[file]?.[0] ?? "")}:${line}: ${key}${error.message}`;
    return { position: [file, line], error: failure(error.code, message) };
  }

  /** Returns the text of the only file, unless its meaning depends on where it is deployed from. */
  findCompleteText(): string | null {
    const [only, ...others] = this.#parsed.values();
    if (only === undefined || others.length > 0) return null;
    const hasVariables = /\$[{\w]/.test(only.text.replaceAll("$$", ""));
    return hasVariables || /\b(env_file|profiles)["']?\s*:/.test(only.text) ? null : only.text;
  }
}

/** Returns a path relative to the working directory if the file is inside it. */
function formatPath(path: string): string {
  const relativePath = relative(".", path);
  return relativePath.startsWith("..") || relativePath === "" ? path : relativePath;
}
