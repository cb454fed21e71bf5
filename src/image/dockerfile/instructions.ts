/** Instructions of a Dockerfile with their meaning; variables are still in them (BuildKit frontend/dockerfile/instructions). */

import { goDurationNs } from "../../lib/go-duration.ts";
import type { HealthConfig } from "../../model/task.ts";
import { type HeredocText, heredocContent, parseHeredoc } from "./heredoc.ts";
import { type Flags, readFlags } from "./instruction-flags.ts";
import { namesMax } from "./limits.ts";
import { onLine, Refusal } from "./parse-error.ts";
import type { Node } from "./parser.ts";

/** A program with its arguments, or text for the image's shell. */
export type Command =
  | { readonly kind: "exec"; readonly args: readonly string[] }
  | { readonly kind: "shell"; readonly text: string };

export interface CopyInstruction {
  readonly kind: "copy" | "add";
  readonly sources: readonly string[];
  /** Files that stand in the Dockerfile itself. */
  readonly texts: readonly HeredocText[];
  readonly target: string;
  readonly from: string | null;
  readonly chown: string | null;
  readonly chmod: string | null;
  readonly checksum: string | null;
  readonly keepsParents: boolean;
  /** Of a repository that ADD fetches. */
  readonly keepsHistory: boolean;
  readonly exclude: readonly string[];
  /** Null: as usual, archives of the context are unpacked, and fetched ones are not. */
  readonly unpack: boolean | null;
}
export interface RunInstruction {
  readonly kind: "run";
  readonly command: Command;
  /** A script with its own interpreter, which is run as a file. */
  readonly script: { readonly name: string; readonly text: string } | null;
  readonly mounts: readonly string[];
  readonly network: "default" | "none" | "host";
}
export type Meaning =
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
export type Instruction = Meaning & {
  readonly line: number;
  readonly lastLine: number;
  readonly text: string;
};

/** Reads one instruction other than FROM. Throws ShoalError("invalid") with its line. */
export function readInstruction(node: Node): Instruction {
  const { line, lastLine, text } = node;
  return onLine(line, () => ({ ...meaningOf(node), line, lastLine, text }));
}

const copyFlags = {
  chown: "text",
  chmod: "text",
  link: "flag",
  exclude: "list",
} as const;

function meaningOf(node: Node): Meaning {
  const { name, args } = node;
  switch (name) {
    case "run":
      return runOf(node);
    case "copy":
      return copyOf(node, readFlags(node.flags, { ...copyFlags, from: "text", parents: "flag" }));
    case "add":
      return copyOf(
        node,
        readFlags(node.flags, {
          ...copyFlags,
          checksum: "text",
          "keep-git-dir": "flag",
          unpack: "flag",
        }),
      );
    case "healthcheck":
      return { kind: name, health: healthOf(node) };
    default:
      readFlags(node.flags, {});
  }
  switch (name) {
    case "env":
    case "label":
      return { kind: name, pairs: pairsOf(name, args) };
    case "arg":
      needsArguments(node);
      checkNameCount(name, args.length);
      return { kind: name, args: args.map(argumentOf) };
    case "cmd":
    case "entrypoint":
      return { kind: name, command: args.length === 0 ? null : commandOf(node) };
    case "expose":
      needsArguments(node);
      return { kind: name, ports: args.join(" ") };
    case "onbuild":
      return { kind: name, trigger: triggerOf(node) };
    case "shell":
      needsArguments(node);
      if (!node.isJson) throw new Refusal("SHELL requires the arguments to be in JSON form");
      return { kind: name, shell: args };
    case "volume":
      needsArguments(node);
      if (args.some((path) => path.trim() === "")) {
        throw new Refusal("VOLUME specified can not be an empty string");
      }
      return { kind: name, paths: args };
    case "workdir":
    case "user":
    case "stopsignal":
    case "maintainer": {
      const [value] = args;
      if (value === undefined) {
        throw new Refusal(`${name.toUpperCase()} requires exactly one argument`);
      }
      return { kind: name, value };
    }
    default:
      throw new Refusal(`unknown instruction: ${node.text.split(/\s/, 1)[0]}`);
  }
}

function needsArguments({ name, args }: Node): void {
  if (args.length === 0) throw new Refusal(`${name.toUpperCase()} requires at least one argument`);
}

function checkNameCount(instruction: string, count: number): void {
  if (count <= namesMax) return;
  throw new Refusal(`${instruction.toUpperCase()} can set at most ${namesMax} names`);
}

function commandOf({ args, isJson }: Node): Command {
  return isJson ? { kind: "exec", args } : { kind: "shell", text: args.join(" ") };
}

function pairsOf(name: string, args: readonly string[]): readonly (readonly [string, string])[] {
  if (args.length === 0) {
    throw new Refusal(`${name.toUpperCase()} requires at least one argument`);
  }
  checkNameCount(name, args.length / 2);
  const pairs: (readonly [string, string])[] = [];
  for (let at = 0; at < args.length; at += 2) {
    const key = args[at] ?? "";
    if (key === "") throw new Refusal(`${name.toUpperCase()} names can not be blank`);
    pairs.push([key, args[at + 1] ?? ""]);
  }
  return pairs;
}

function argumentOf(word: string) {
  const equals = word.indexOf("=");
  if (equals === 0) throw new Refusal("ARG names can not be blank");
  return equals < 0
    ? { name: word, value: null }
    : { name: word.slice(0, equals), value: word.slice(equals + 1) };
}

function runOf(node: Node): RunInstruction {
  const flags = readFlags(node.flags, { mount: "list", network: "text", security: "text" });
  needsArguments(node);
  const network = flags.text("network") ?? "default";
  if (network !== "default" && network !== "none" && network !== "host") {
    throw new Refusal(`unsupported network mode "${network}"`);
  }
  const security = flags.text("security") ?? "sandbox";
  if (security !== "sandbox") throw new Refusal(`security "${security}" is not allowed here`);
  const base = { kind: "run", mounts: flags.list("mount"), network } as const;
  const command = commandOf(node);
  const [first] = node.heredocs;
  if (first === undefined || command.kind === "exec") return { ...base, command, script: null };
  if (parseHeredoc(command.text) === null) {
    // The shell knows heredocs itself.
    const texts = node.heredocs.map(({ text, name }) => `\n${text}${name}`);
    const text = command.text + texts.join("");
    return { ...base, command: { kind: "shell", text }, script: null };
  }
  const text = heredocContent(first);
  const script = text.startsWith("#!") ? { name: first.name, text } : null;
  return { ...base, command: { kind: "shell", text }, script };
}

function copyOf({ name, args, heredocs }: Node, flags: Flags): CopyInstruction {
  const command = name.toUpperCase();
  const target = args.at(-1);
  if (target === undefined || args.length < 2) {
    throw new Refusal(
      `${command} requires at least two arguments, but only one was provided. Destination could not be determined`,
    );
  }
  if (heredocs.length > 0 && parseHeredoc(target) !== null) {
    throw new Refusal(`${command} cannot accept a heredoc as a destination`);
  }
  const isText = (word: string) => heredocs.length > 0 && parseHeredoc(word) !== null;
  return {
    kind: name === "add" ? "add" : "copy",
    sources: args.slice(0, -1).filter((word) => !isText(word)),
    texts: heredocs,
    target,
    from: flags.text("from"),
    chown: flags.text("chown"),
    chmod: flags.text("chmod"),
    checksum: flags.text("checksum"),
    keepsParents: flags.flag("parents"),
    keepsHistory: flags.flag("keep-git-dir"),
    exclude: flags.list("exclude"),
    unpack: flags.text("unpack") === null ? null : flags.flag("unpack"),
  };
}

function triggerOf({ trigger, text }: Node): string {
  if (trigger === null) throw new Refusal("ONBUILD requires at least one argument");
  const name = trigger.name.toUpperCase();
  if (name === "ONBUILD") {
    throw new Refusal("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed");
  }
  if (name === "FROM" || name === "MAINTAINER") {
    throw new Refusal(`${name} isn't allowed as an ONBUILD trigger`);
  }
  const heredocs = trigger.heredocs.map((one) => `\n${one.text}${one.name}`);
  return text.replace(/^\s*onbuild\s*/i, "") + heredocs.join("");
}

function healthOf(node: Node): HealthConfig {
  const times = ["interval", "timeout", "start-period", "start-interval"] as const;
  const flags = readFlags(node.flags, {
    retries: "text",
    ...Object.fromEntries(times.map((name) => [name, "text" as const])),
  });
  const [interval, timeout, startPeriod, startInterval] = times.map((name) => {
    const given = flags.text(name);
    const ns = given === null ? 0 : goDurationNs(given);
    if (ns === null) throw new Refusal(`invalid duration "${given}" of --${name}`);
    if (ns < 0 || (ns > 0 && ns < 1_000_000)) {
      throw new Refusal(`Interval "${name}" cannot be less than 1ms`);
    }
    return ns;
  });
  const retries = flags.text("retries") ?? "0";
  if (!/^\d{1,9}$/.test(retries)) {
    throw new Refusal(`--retries cannot be negative or no number (${retries})`);
  }
  return {
    test: healthTest(node),
    intervalNs: interval ?? 0,
    timeoutNs: timeout ?? 0,
    startPeriodNs: startPeriod ?? 0,
    startIntervalNs: startInterval ?? 0,
    retries: Number(retries),
  };
}

function healthTest(node: Node): readonly string[] {
  needsArguments(node);
  const [kind = "", ...command] = node.args;
  const type = kind.toUpperCase();
  if (type === "NONE") {
    if (command.length > 0) throw new Refusal("HEALTHCHECK NONE takes no arguments");
    return ["NONE"];
  }
  if (type !== "CMD") {
    throw new Refusal(`Unknown type ${JSON.stringify(type)} in HEALTHCHECK (try CMD)`);
  }
  if (command.length === 0) throw new Refusal("Missing command after HEALTHCHECK CMD");
  return node.isJson ? ["CMD", ...command] : ["CMD-SHELL", command.join(" ")];
}
