/** Reads the files of a stack, and adds the file and the line to errors about them. */
import { existsSync } from "node:fs";
import { dirname, isAbsolute, relative, resolve } from "node:path";
import { buffer } from "node:stream/consumers";
import { type Cli, warn } from "../../../cli/cli.ts";
import { readEnvFile } from "../../../cli/env-file.ts";
import type { Flags } from "../../../cli/flag.ts";
import { readUserFile } from "../../../cli/user-file.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { decodeYaml } from "../../../lib/yaml-text.ts";
import { readKeyLines, readYaml } from "../files/adapters/yaml.ts";
import {
  type ComposeFile,
  type ComposeFileSystem,
  readEnvFiles,
  readProject,
  usesComposeFeatures,
} from "../files/compose-project.ts";
import { type DesiredStack, toDesiredStack } from "../files/desired-stack.ts";
import { findObjectKey, type KeyLocation, locateError } from "../files/error-location.ts";
import { createStack } from "../files/stack.ts";
import { type LoadedStack, readStack } from "../files/stack-file.ts";
import { YamlError } from "../files/yaml-error.ts";

export interface StackInput {
  readonly stack: DesiredStack;
  /** The text of the file, if it defines the stack without variables, profiles and other files. */
  readonly file: string | null;
  /** Adds the location in the files to an error from the manager. */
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
  const files: ComposeFile[] = [];
  for (const input of paths) {
    const path = resolve(input);
    files.push({
      path,
      document: sources.readYaml(path, input === "-" ? await buffer(cli.input()) : undefined),
    });
  }
  const toAbsolute = (path: string) => sources.resolve(dirname(resolve(first)), path);
  const [envFiles, profiles] = [flags.list("env-file"), flags.list("profile")];
  const hasComposeFlags = envFiles.length > 0 || profiles.length > 0;
  const read = (): LoadedStack & { readonly name: string | null } => {
    const documents = files.map(({ document }) => document);
    if (hasComposeFlags || documents.some(usesComposeFeatures)) {
      const environment = readEnvFiles(envFiles, cli.env, sources, (text) => warn(cli, text));
      return readProject(files, { name: argument, environment, profiles, files: sources });
    }
    const withLocation = <T>(index: number, work: () => T) =>
      sources.withLocation(files[index]?.path ?? "", work);
    const loaded = readStack(
      documents,
      cli.env,
      (path) => readEnvFile(toAbsolute(path)),
      withLocation,
    );
    return { ...loaded, name: argument };
  };
  const { name, file, ignored, warnings } = sources.withLocation(null, read);
  if (name === null) {
    throw failure(
      "invalid",
      "specify the name of the stack, as an argument or with the key name in the Compose file",
    );
  }
  checkStackName(name);
  for (const warning of warnings) warn(cli, warning);
  const stack = sources.withLocation(null, () =>
    toDesiredStack(name, createStack(name, { file, path: toAbsolute }), (path, definition) => {
      try {
        return readUserFile(toAbsolute(path)).toString("base64");
      } catch (error) {
        throw definition.child("file").invalid(`: ${(error as Error).message}`);
      }
    }),
  );
  // This comes after the conversion, which refuses some values of these keys.
  if (ignored.length > 0) warn(cli, `Ignoring unsupported options: ${ignored.join(", ")}\n`);
  return {
    stack,
    file: hasComposeFlags ? null : sources.findCompleteText(),
    locate: (error) =>
      error instanceof ShoalError
        ? sources.addLocation(error, null, findObjectKey(error.message, name) ?? "")
        : error,
  };
}

function checkStackName(name: string): void {
  if (/^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/.test(name)) return;
  throw failure("invalid", `invalid stack name: ${JSON.stringify(name)}`);
}

/** An error that already names its file. */
class LocatedError extends ShoalError {}

class SourceFiles implements ComposeFileSystem {
  readonly #cli: Cli;
  readonly #parsed = new Map<string, { readonly text: string; readonly document: unknown }>();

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

  /** If `path` is null, the error is attributed to the last file that has its key. */
  withLocation<T>(path: string | null, work: () => T): T {
    try {
      return work();
    } catch (error) {
      throw error instanceof ShoalError ? this.addLocation(error, path, error.message) : error;
    }
  }

  addLocation(error: ShoalError, path: string | null, subject: string): ShoalError {
    if (error instanceof LocatedError || subject === "") return error;
    let best: (KeyLocation & { readonly path: string }) | null = null;
    for (const [candidate, { text }] of this.#parsed) {
      const found =
        path === null || path === candidate ? locateError(subject, readKeyLines(text)) : null;
      if (found !== null && found.key.length >= (best?.key.length ?? 0))
        best = { ...found, path: candidate };
    }
    if (best === null) return error;
    const key = error.message.includes(best.key) ? "" : `${best.key}: `;
    return new LocatedError(
      error.code,
      `${formatPath(best.path)}:${best.line}: ${key}${error.message}`,
    );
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
