/**
 * Converts parsed Dockerfile nodes to typed instructions. Variables are not expanded yet (BuildKit
 * frontend/dockerfile/instructions).
 */

import { goDurationNs } from "../../lib/go-duration.ts";
import type { HealthConfig } from "../../model/task.ts";
import { type HeredocText, heredocContent, parseHeredoc } from "./heredoc.ts";
import { type Flags, readFlags } from "./instruction-flags.ts";
import { instructionCharactersMax, instructionsMax, namesMax } from "./limits.ts";
import { InstructionError, parseError, withLineNumber } from "./parse-error.ts";
import { type Node, parseFile } from "./parser.ts";

/** A command in exec form (an argument list) or shell form (text for the image's shell). */
export type Command =
  | { readonly kind: "exec"; readonly args: readonly string[] }
  | { readonly kind: "shell"; readonly text: string };

export interface CopyInstruction {
  readonly kind: "copy" | "add";
  readonly sources: readonly string[];
  /** The heredocs that are copied as files. */
  readonly heredocs: readonly HeredocText[];
  readonly target: string;
  readonly from: string | null;
  readonly chown: string | null;
  readonly chmod: string | null;
  readonly checksum: string | null;
  readonly keepsParents: boolean;
  /** True for `--link`, which copies into an empty layer and follows no link of the stage. */
  readonly isLinked: boolean;
  /** True for `ADD --keep-git-dir`, which keeps the `.git` directory of a repository. */
  readonly keepsGitDirectory: boolean;
  readonly exclude: readonly string[];
  /**
   * The `--unpack` flag. If null, archives from the context are extracted and downloaded ones are
   * not.
   */
  readonly unpack: boolean | null;
}
export interface RunInstruction {
  readonly kind: "run";
  readonly command: Command;
  /** A heredoc that starts with a shebang and is executed as a file. */
  readonly script: { readonly name: string; readonly text: string } | null;
  readonly mounts: readonly string[];
  readonly network: "default" | "none" | "host";
}
export type InstructionBody =
  | CopyInstruction
  | RunInstruction
  | { readonly kind: "env" | "label"; readonly pairs: readonly (readonly [string, string])[] }
  | {
      readonly kind: "arg";
      readonly args: readonly { readonly name: string; readonly value: string | null }[];
    }
  | { readonly kind: "cmd" | "entrypoint"; readonly command: Command | null }
  | { readonly kind: "expose"; readonly ports: string }
  | { readonly kind: "healthcheck"; readonly health: HealthConfig }
  | { readonly kind: "onbuild"; readonly trigger: string }
  | { readonly kind: "shell"; readonly shell: readonly string[] }
  | { readonly kind: "volume"; readonly paths: readonly string[] }
  | {
      readonly kind: "workdir" | "user" | "stopsignal" | "maintainer";
      readonly value: string;
    };
export type Instruction = InstructionBody & {
  readonly line: number;
  readonly lastLine: number;
  readonly text: string;
};

/** Parses any instruction other than FROM. Throws ShoalError("invalid") with the line number. */
export function readInstruction(node: Node): Instruction {
  const { line, lastLine, text } = node;
  return withLineNumber(line, () => ({ ...parseInstructionBody(node), line, lastLine, text }));
}

/** Parses the ONBUILD triggers of a base image. The size limits of a Dockerfile apply. */
export function readTriggers(texts: readonly string[], line: number): readonly Instruction[] {
  const characters = texts.reduce((sum, { length }) => sum + length, 0);
  if (texts.length > instructionsMax || characters > instructionCharactersMax) {
    const limit = `${instructionsMax} instructions or ${instructionCharactersMax} characters`;
    throw parseError(line, `the ONBUILD triggers of the base image exceed ${limit}`);
  }
  return texts.map((text) => {
    const [node, another] = parseFile(text).nodes;
    if (node !== undefined && another === undefined) return readInstruction({ ...node, line });
    throw parseError(line, `the ONBUILD trigger ${text} is not one instruction`);
  });
}

const copyFlags = {
  chown: "text",
  chmod: "text",
  link: "flag",
  exclude: "list",
} as const;

function parseInstructionBody(node: Node): InstructionBody {
  const { name, args } = node;
  switch (name) {
    case "run":
      return parseRun(node);
    case "copy":
      return parseCopy(
        node,
        readFlags(node.flags, { ...copyFlags, from: "text", parents: "flag" }),
      );
    case "add":
      return parseCopy(
        node,
        readFlags(node.flags, {
          ...copyFlags,
          checksum: "text",
          "keep-git-dir": "flag",
          unpack: "flag",
        }),
      );
    case "healthcheck":
      return { kind: name, health: parseHealthCheck(node) };
    default:
      readFlags(node.flags, {});
  }
  switch (name) {
    case "env":
    case "label":
      return { kind: name, pairs: parsePairs(name, args) };
    case "arg":
      requireArguments(node);
      checkNameCount(name, args.length);
      return { kind: name, args: args.map(parseArgDeclaration) };
    case "cmd":
    case "entrypoint":
      return { kind: name, command: args.length === 0 && !node.isJson ? null : parseCommand(node) };
    case "expose":
      requireArguments(node);
      return { kind: name, ports: args.join(" ") };
    case "onbuild":
      return { kind: name, trigger: parseOnBuild(node) };
    case "shell":
      requireArguments(node);
      if (!node.isJson)
        throw new InstructionError("SHELL requires the arguments to be in JSON form");
      return { kind: name, shell: args };
    case "volume":
      requireArguments(node);
      if (args.some((path) => path.trim() === "")) {
        throw new InstructionError("VOLUME specified can not be an empty string");
      }
      return { kind: name, paths: args };
    case "workdir":
    case "user":
    case "stopsignal":
    case "maintainer": {
      const [value] = args;
      if (value === undefined) {
        throw new InstructionError(`${name.toUpperCase()} requires exactly one argument`);
      }
      return { kind: name, value };
    }
    default:
      throw new InstructionError(`unknown instruction: ${node.text.split(/\s/, 1)[0]}`);
  }
}

function requireArguments({ name, args }: Node): void {
  if (args.length === 0)
    throw new InstructionError(`${name.toUpperCase()} requires at least one argument`);
}

function checkNameCount(instruction: string, count: number): void {
  if (count <= namesMax) return;
  throw new InstructionError(`${instruction.toUpperCase()} can set at most ${namesMax} names`);
}

function parseCommand({ args, isJson }: Node): Command {
  return isJson ? { kind: "exec", args } : { kind: "shell", text: args.join(" ") };
}

function parsePairs(name: string, args: readonly string[]): readonly (readonly [string, string])[] {
  if (args.length === 0) {
    throw new InstructionError(`${name.toUpperCase()} requires at least one argument`);
  }
  checkNameCount(name, args.length / 2);
  const pairs: (readonly [string, string])[] = [];
  for (let index = 0; index < args.length; index += 2) {
    const key = args[index] ?? "";
    if (key === "") throw new InstructionError(`${name.toUpperCase()} names can not be blank`);
    pairs.push([key, args[index + 1] ?? ""]);
  }
  return pairs;
}

function parseArgDeclaration(declaration: string) {
  const equals = declaration.indexOf("=");
  if (equals === 0) throw new InstructionError("ARG names can not be blank");
  return equals < 0
    ? { name: declaration, value: null }
    : { name: declaration.slice(0, equals), value: declaration.slice(equals + 1) };
}

function parseRun(node: Node): RunInstruction {
  const kinds = { mount: "list", network: "text", security: "text", device: "list" } as const;
  const flags = readFlags(node.flags, kinds);
  const [device] = flags.list("device");
  if (device !== undefined) throw refuseRunFlag(`--device=${device}`, "the device");
  if (!node.isJson) requireArguments(node);
  const network = flags.text("network") ?? "default";
  if (network !== "default" && network !== "none" && network !== "host") {
    throw new InstructionError(`unsupported network mode "${network}"`);
  }
  const security = flags.text("security") ?? "sandbox";
  if (security === "insecure") throw refuseRunFlag("--security=insecure", "privileges");
  if (security !== "sandbox") throw new InstructionError(`security "${security}" is not valid`);
  const base = { kind: "run", mounts: flags.list("mount"), network } as const;
  const command = parseCommand(node);
  const [firstHeredoc] = node.heredocs;
  if (firstHeredoc === undefined || command.kind === "exec")
    return { ...base, command, script: null };
  if (parseHeredoc(command.text) === null) {
    // The shell handles these heredocs, so append them to the command.
    const texts = node.heredocs.map(({ text, name }) => `\n${text}${name}`);
    const text = command.text + texts.join("");
    return { ...base, command: { kind: "shell", text }, script: null };
  }
  const text = heredocContent(firstHeredoc);
  const script = text.startsWith("#!") ? { name: firstHeredoc.name, text } : null;
  return { ...base, command: { kind: "shell", text }, script };
}

function refuseRunFlag(flag: string, need: string): InstructionError {
  return new InstructionError(
    `RUN ${flag} is not supported; run what needs ${need} when the container starts, or build the image elsewhere and load it`,
  );
}

function parseCopy({ name, args, heredocs }: Node, flags: Flags): CopyInstruction {
  const command = name.toUpperCase();
  const target = args.at(-1);
  if (target === undefined || args.length < 2) {
    throw new InstructionError(
      `${command} requires at least two arguments, but only one was provided. Destination could not be determined`,
    );
  }
  if (heredocs.length > 0 && parseHeredoc(target) !== null) {
    throw new InstructionError(`${command} cannot accept a heredoc as a destination`);
  }
  const isHeredoc = (name: string) => heredocs.length > 0 && parseHeredoc(name) !== null;
  return {
    kind: name === "add" ? "add" : "copy",
    sources: args.slice(0, -1).filter((name) => !isHeredoc(name)),
    heredocs,
    target,
    from: flags.text("from") || null,
    chown: flags.text("chown"),
    chmod: flags.text("chmod"),
    checksum: flags.text("checksum"),
    keepsParents: flags.flag("parents"),
    isLinked: flags.flag("link"),
    keepsGitDirectory: flags.flag("keep-git-dir"),
    exclude: flags.list("exclude"),
    unpack: flags.text("unpack") === null ? null : flags.flag("unpack"),
  };
}

function parseOnBuild({ trigger, text }: Node): string {
  if (trigger === null) throw new InstructionError("ONBUILD requires at least one argument");
  const name = trigger.name.toUpperCase();
  if (name === "ONBUILD") {
    throw new InstructionError("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed");
  }
  if (name === "FROM" || name === "MAINTAINER") {
    throw new InstructionError(`${name} isn't allowed as an ONBUILD trigger`);
  }
  const heredocs = trigger.heredocs.map((heredoc) => `\n${heredoc.text}${heredoc.name}`);
  return text.replace(/^\s*onbuild\s*/i, "") + heredocs.join("");
}

function parseHealthCheck(node: Node): HealthConfig {
  const test = parseHealthTest(node);
  const durationFlags = ["interval", "timeout", "start-period", "start-interval"] as const;
  const flags = readFlags(test[0] === "NONE" ? [] : node.flags, {
    retries: "text",
    ...Object.fromEntries(durationFlags.map((name) => [name, "text" as const])),
  });
  const [interval, timeout, startPeriod, startInterval] = durationFlags.map((name) => {
    const duration = flags.text(name);
    const ns = duration === null ? 0 : goDurationNs(duration);
    if (ns === null) throw new InstructionError(`invalid duration "${duration}" of --${name}`);
    if (ns < 0 || (ns > 0 && ns < 1_000_000)) {
      throw new InstructionError(`Interval "${name}" cannot be less than 1ms`);
    }
    return ns;
  });
  const retries = flags.text("retries") ?? "0";
  if (!/^\d{1,9}$/.test(retries)) {
    throw new InstructionError(`--retries cannot be negative or non-numeric (${retries})`);
  }
  return {
    test,
    intervalNs: interval ?? 0,
    timeoutNs: timeout ?? 0,
    startPeriodNs: startPeriod ?? 0,
    startIntervalNs: startInterval ?? 0,
    retries: Number(retries),
  };
}

function parseHealthTest(node: Node): readonly string[] {
  requireArguments(node);
  const [kind = "", ...command] = node.args;
  const type = kind.toUpperCase();
  if (type === "NONE") {
    if (command.length > 0) throw new InstructionError("HEALTHCHECK NONE takes no arguments");
    return ["NONE"];
  }
  if (type !== "CMD") {
    throw new InstructionError(`Unknown type ${JSON.stringify(type)} in HEALTHCHECK (try CMD)`);
  }
  if (command.length === 0) throw new InstructionError("Missing command after HEALTHCHECK CMD");
  return node.isJson ? ["CMD", ...command] : ["CMD-SHELL", command.join(" ")];
}
