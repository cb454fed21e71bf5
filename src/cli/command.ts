/**
 * Defines CLI commands. Commander parses the arguments, and this module adds Docker-style error
 * messages, help and exit codes.
 */

import { Command, CommanderError, Option } from "commander";
import { errorMessage } from "../lib/errors.ts";
import type { Cli } from "./cli.ts";
import { commandExamples, formatExamples } from "./examples.ts";
import {
  type FlagSpec,
  Flags,
  FlagValueError,
  invalidValueMessage,
  listCurrent,
  parseFlagValue,
} from "./flag.ts";
import { cut, parseBoolean } from "./go-values.ts";
import { flagHelp } from "./help.ts";
import { commandHint } from "./suggestions.ts";

export interface CommandContext {
  readonly cli: Cli;
  readonly args: readonly string[];
  readonly flags: Flags;
}

export interface CommandSpec {
  readonly name: string;
  readonly aliases?: readonly string[];
  /** The usage text after the command name, such as `[OPTIONS] SERVICE [SERVICE...]`. */
  readonly usage: string;
  readonly summary: string;
  readonly flags?: readonly FlagSpec[];
  /** The minimum and maximum number of arguments. A null maximum means unlimited. */
  readonly arguments: readonly [number, number | null];
  /** Whether flag parsing stops at the first argument, as in `service create IMAGE CMD -x`. */
  readonly flagsFirst?: boolean;
  /**
   * The full command names to list under `Aliases:` in the help. The default is derived from
   * `aliases`.
   */
  readonly helpAliases?: readonly string[];
  /** Subcommands. A first argument that matches none of them is passed to this command. */
  readonly below?: readonly (CommandSpec | GroupSpec)[];
  /** The command that replaces this one. This one keeps working, but the help omits it. */
  readonly replacedBy?: string;
  /** Runs the command and returns its exit code. Undefined means 0. */
  run(context: CommandContext): Promise<number | undefined>;
}
export interface GroupSpec {
  readonly name: string;
  readonly summary: string;
  /**
   * Flags that may also appear before the subcommand name. Subcommands that do not define such a
   * flag ignore it.
   */
  readonly flags?: readonly FlagSpec[];
  readonly commands: readonly (CommandSpec | GroupSpec)[];
}

/** A usage error or command failure, with the message for stderr and the exit code. */
export class CommandError extends Error {
  override readonly name = "Refusal";
  readonly exitCode: number;
  constructor(message: string, exitCode: number, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.exitCode = exitCode;
  }
}

const usageExitCode = 125;

/**
 * Builds the Commander command for a spec. `path` is the parent command's full name. `cli` is
 * called after the flags have been parsed.
 */
export function buildCommand(
  spec: CommandSpec | GroupSpec,
  path: string,
  cli: () => Promise<Cli>,
  setExitCode: (exitCode: number) => void,
): Command {
  const fullName = `${path} ${spec.name}`;
  if ("commands" in spec) {
    // An unknown subcommand is named in the error, and not one of its flags.
    const group = createCommand({ ...spec, flagsFirst: true });
    group.helpInformation = () => groupHelp(spec, fullName);
    for (const command of spec.commands)
      group.addCommand(buildCommand(command, fullName, cli, setExitCode));
    group.argument("[words...]");
    group.action(async () => {
      const [word] = group.args;
      if (word !== undefined) {
        const commandNames = listCurrent(spec.commands).map(({ name }) => name);
        throw new CommandError(
          `${path.split(" ")[0]}: unknown command: ${fullName} ${word}${commandHint(fullName, word, commandNames)}\n\nUsage:  ${fullName}\n\nRun '${fullName} --help' for more information`,
          1,
        );
      }
      (await cli()).out.write(groupHelp(spec, fullName));
    });
    return group;
  }
  return buildLeaf(spec, fullName, cli, setExitCode);
}

/**
 * Converts an error thrown by a command into a Docker-style message and exit code. `command` is the
 * command that the user invoked.
 */
export function toCommandError(
  error: unknown,
  command: { path: string; usage: string },
): CommandError {
  if (error instanceof CommandError) return error;
  if (error instanceof CommanderError) {
    return new CommandError(`${flagErrorMessage(error)}${usageFooter(command)}`, usageExitCode);
  }
  // An invalid flag value is a usage error, whether the parser or the command finds it.
  if (error instanceof FlagValueError) {
    return new CommandError(`${errorMessage(error)}${usageFooter(command)}`, usageExitCode);
  }
  return new CommandError(errorMessage(error), 1, error);
}

type Syntax = Pick<CommandSpec, "name" | "flags" | "flagsFirst">;

/** Creates a command with its flags. It neither prints errors nor exits, because the CLI does both. */
export function createCommand(syntax: Syntax): Command {
  const command = new PflagCommand(syntax);
  command.exitOverride();
  command.enablePositionalOptions();
  command.configureOutput({ writeErr: () => {}, outputError: () => {} });
  command.helpOption("-h, --help", "Print usage");
  command.helpCommand(false);
  command.showSuggestionAfterError(false);
  command.allowExcessArguments(true);
  if (syntax.flagsFirst === true) command.passThroughOptions();
  for (const flag of syntax.flags ?? []) addFlag(command, flag);
  return command;
}

/** Adds a flag. A boolean flag also accepts `--NAME=true` and `--NAME=false` (see PflagCommand). */
function addFlag(command: Command, flag: FlagSpec): void {
  const dashes = flag.short === undefined ? "" : `-${flag.short}, `;
  const value = flag.kind === "bool" ? "" : ` <${flag.shown ?? flag.kind}>`;
  const option = new Option(`${dashes}--${flag.name}${value}`, flag.help);
  // Commander treats `--no-x` as the negation of `--x`, but Docker's `--no-trunc` is an ordinary
  // flag.
  option.negate = false;
  option.attributeName = () => flag.name;
  if (flag.kind === "bool") {
    const falseOption = new Option(`--${flag.name}:false`).preset(false).hideHelp();
    falseOption.negate = false;
    falseOption.attributeName = () => flag.name;
    command.addOption(option).addOption(falseOption);
    return;
  }
  option.argParser((text: string, previous: unknown) => {
    const value = parseFlagValue(flag, text);
    return Array.isArray(previous) ? [...previous, value] : [value];
  });
  command.addOption(option);
}

function buildLeaf(
  spec: CommandSpec,
  fullName: string,
  cli: () => Promise<Cli>,
  setExitCode: (exitCode: number) => void,
): Command {
  const command = createCommand(spec);
  for (const alias of spec.aliases ?? []) command.alias(alias);
  for (const subcommand of spec.below ?? [])
    command.addCommand(buildCommand(subcommand, fullName, cli, setExitCode));
  command.argument("[args...]");
  command.helpInformation = () => commandHelp(spec, fullName);
  command.action(async () => {
    const args = command.args;
    checkArgumentCount(spec, fullName, args.length);
    const flagValues: Record<string, unknown> = {};
    for (const flag of spec.flags ?? []) {
      const owner = findFlagOwner(command, flag.name);
      if (owner !== null) flagValues[flag.name] = owner.getOptionValue(flag.name);
    }
    try {
      setExitCode((await spec.run({ cli: await cli(), args, flags: new Flags(flagValues) })) ?? 0);
    } catch (error) {
      throw toCommandError(error, { path: fullName, usage: spec.usage });
    }
  });
  return command;
}

/**
 * Returns the command or nearest parent group on which the flag was set. The root command is
 * skipped, because its flags have different meanings.
 */
function findFlagOwner(command: Command, flag: string): Command | null {
  let current: Command | null = command;
  while (current !== null && current.parent !== null) {
    if (current.getOptionValueSource(flag) === "cli") return current;
    current = current.parent;
  }
  return null;
}

/** Supports the flag syntax of pflag that Commander does not. */
class PflagCommand extends Command {
  readonly #spec: Syntax;
  constructor(spec: Syntax) {
    super(spec.name);
    this.#spec = spec;
  }
  override parseOptions(argv: string[]): { operands: string[]; unknown: string[] } {
    return super.parseOptions(rewriteFlags(argv, this.#spec));
  }
}

/**
 * Rewrites `--detach=false` to the hidden option `--detach:false`, and short flags such as `-dt`
 * and `-e=A` to long ones. Other arguments are unchanged.
 */
function rewriteFlags(argv: readonly string[], spec: Syntax): string[] {
  const flags = spec.flags ?? [];
  const result: string[] = [];
  for (let index = 0; index < argv.length; index += 1) {
    const word = argv[index] ?? "";
    if (word === "--" || (!word.startsWith("-") && spec.flagsFirst === true)) {
      return [...result, ...argv.slice(index)];
    }
    const uses = findFlagUses(word, flags);
    if (uses.length === 0) result.push(word);
    for (const { flag, value } of uses) {
      if (flag.kind === "bool") result.push(rewriteBool(flag, value ?? "true"));
      else if (value !== null) result.push(`--${flag.name}`, value);
      else {
        index += 1;
        result.push(`--${flag.name}`, ...argv.slice(index, index + 1));
      }
    }
  }
  return result;
}

/** Returns the flags that one argument sets, or none if it is not made of known flags. */
function findFlagUses(
  word: string,
  flags: readonly FlagSpec[],
): { flag: FlagSpec; value: string | null }[] {
  if (word.startsWith("--")) {
    const [name, value] = cut(word.slice(2), "=");
    return flags.filter((flag) => flag.name === name).map((flag) => ({ flag, value }));
  }
  const flag = flags.find(({ short }) => short !== undefined && word.startsWith(`-${short}`));
  if (flag === undefined) return [];
  const rest = word.slice(2);
  if (rest === "") return [{ flag, value: null }];
  if (/^=./s.test(rest)) return [{ flag, value: rest.slice(1) }];
  if (flag.kind !== "bool") return [{ flag, value: rest }];
  const others = rest.startsWith("-") ? [] : findFlagUses(`-${rest}`, flags);
  return others.length === 0 ? [] : [{ flag, value: null }, ...others];
}

function rewriteBool(flag: FlagSpec, value: string): string {
  const isEnabled = parseBoolean(value);
  if (isEnabled !== null) return isEnabled ? `--${flag.name}` : `--${flag.name}:false`;
  const reason = `strconv.ParseBool: parsing ${JSON.stringify(value)}: invalid syntax`;
  throw new CommanderError(usageExitCode, "shoal.value", invalidValueMessage(flag, value, reason));
}

function checkArgumentCount(spec: CommandSpec, fullName: string, count: number): void {
  const [min, max] = spec.arguments;
  if (count >= min && (max === null || count <= max)) return;
  const program = fullName.split(" ")[0];
  const plural = (n: number): string => (n === 1 ? "argument" : "arguments");
  const requirement =
    max === 0
      ? "accepts no arguments"
      : min === max
        ? `requires ${min} ${plural(min)}`
        : count < min
          ? `requires at least ${min} ${plural(min)}`
          : `requires at most ${max} ${plural(max ?? 0)}`;
  throw new CommandError(
    `${program}: '${fullName}' ${requirement}\n\nUsage:  ${fullName} ${spec.usage}\n\n${count < min && min !== max ? "See" : "Run"} '${fullName} --help' for more information`,
    1,
  );
}

function usageFooter(command: { path: string; usage: string }): string {
  return `\n\nUsage:  ${command.path} ${command.usage}\n\nRun '${command.path} --help' for more information`;
}

function flagErrorMessage(error: CommanderError): string {
  const quoted = /'([^']*)'/.exec(error.message)?.[1] ?? "";
  switch (error.code) {
    case "commander.unknownOption": {
      if (quoted.startsWith("--")) return `unknown flag: ${quoted.split("=")[0]}`;
      return `unknown shorthand flag: '${quoted.slice(1, 2)}' in ${quoted}`;
    }
    case "commander.optionMissingArgument": {
      const long = /--([\w-]+)/.exec(quoted)?.[1];
      return `flag needs an argument: --${long ?? quoted}`;
    }
    default:
      return error.message.replace(/^error: /, "");
  }
}

/** Formats a command's `--help` text in the layout of the Docker CLI. */
function commandHelp(spec: CommandSpec, fullName: string): string {
  const parts = [`Usage:  ${fullName} ${spec.usage}`.trimEnd(), spec.summary];
  const parent = fullName.split(" ").slice(0, -1).join(" ");
  const aliases = spec.helpAliases ?? (spec.aliases ?? []).map((alias) => `${parent} ${alias}`);
  if (aliases.length > 0)
    parts.push(`Aliases:\n  ${[fullName, ...aliases.filter((a) => a !== fullName)].join(", ")}`);
  const examples = commandExamples.get(fullName);
  if (examples !== undefined) parts.push(`Examples:\n${formatExamples(examples)}`);
  if (spec.below !== undefined) parts.push(`Commands:\n${commandLines(spec.below)}`);
  if ((spec.flags ?? []).length > 0) parts.push(`Options:\n${flagHelp(spec.flags ?? [])}`);
  return `${parts.join("\n\n")}\n`;
}

/** Formats the `--help` text of a command group. */
function groupHelp(spec: GroupSpec, fullName: string): string {
  const options = spec.flags === undefined ? "" : `Options:\n${flagHelp(spec.flags)}\n\n`;
  return `Usage:  ${fullName} COMMAND\n\n${spec.summary}\n\n${options}Commands:\n${commandLines(spec.commands)}\n\nRun '${fullName} COMMAND --help' for more information on a command.\n`;
}

function commandLines(specs: readonly (CommandSpec | GroupSpec)[]): string {
  const commands = listCurrent(specs);
  const width = Math.max(11, ...commands.map((command) => command.name.length + 1));
  return commands
    .sort((a, b) => a.name.localeCompare(b.name))
    .map((command) => `  ${command.name.padEnd(width)} ${command.summary}`)
    .join("\n");
}

export function listSubcommands(
  spec: CommandSpec | GroupSpec,
): readonly (CommandSpec | GroupSpec)[] {
  return "commands" in spec ? spec.commands : (spec.below ?? []);
}

/** The shells for which the CLI generates completion scripts. */
export const shells = ["bash", "zsh", "fish"] as const;

export type Shell = (typeof shells)[number];
