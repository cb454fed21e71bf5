/**
 * A message together with its meaning: the code of its cause, the objects that it names and the
 * commands that it advises. People read the text, and programs read the rest.
 */
import type { CauseCode } from "./cause-codes.ts";
import { shellQuote } from "./shell-quote.ts";

export type ObjectKind =
  | "stack"
  | "service"
  | "task"
  | "node"
  | "volume"
  | "network"
  | "secret"
  | "config"
  | "user"
  | "variable"
  | "port";

export interface NamedObject {
  readonly kind: ObjectKind;
  readonly name: string;
  /** True if it may belong to another stack than the reader's, who must not learn its name then. */
  readonly isMention?: true;
}

/** The data that an action gives up. */
export interface DataLoss {
  /** With `unknown`, two copies differ, and nobody knows which writes only one of them has. */
  readonly extent: "all" | "later-writes" | "unknown";
  /** The time after which the writes are lost, for the extent `later-writes`. */
  readonly after: number | null;
}

export const allData: DataLoss = { extent: "all", after: null };
export const someData: DataLoss = { extent: "unknown", after: null };

export function writesAfter(time: number): DataLoss {
  return { extent: "later-writes", after: time };
}

export interface Action {
  /** The words of a `shoal` command without its arguments, such as `service rollback`. */
  readonly verb: string;
  readonly target: NamedObject | null;
  /** All words after `shoal`. */
  readonly words: readonly string[];
  /** The words for which the user must supply a value, such as `SIZE`. */
  readonly placeholders: readonly string[];
  readonly loses: DataLoss | null;
  /** True if the reader's role does not allow the command. */
  readonly isForbidden?: boolean;
}

/** What a message tells a program. Rows store it beside the text. */
export interface Meaning {
  readonly code: CauseCode | null;
  readonly objects: readonly NamedObject[];
  readonly actions: readonly Action[];
}

export interface Advice extends Meaning {
  readonly text: string;
}

/** Text that names no object and advises no command needs no data. */
export type Message = Advice | string;

/**
 * Builds advice from a template, and collects the objects and commands of its values:
 * say`${named("service", name)} is paused; run ${command("service resume", name)}`.
 */
export function say(
  strings: TemplateStringsArray,
  ...values: readonly (Message | number)[]
): Advice {
  const parts = strings.flatMap((text, index) => [text, values[index] ?? ""]);
  return joinAdvice(
    parts.map((part) => (typeof part === "number" ? String(part) : part)),
    "",
  );
}

/** The result has the code of the first part that has one. */
export function joinAdvice(parts: readonly Message[], separator: string): Advice {
  const all = parts.filter((part) => typeof part !== "string");
  return {
    text: parts.map(getText).join(separator),
    code: all.find(({ code }) => code !== null)?.code ?? null,
    objects: distinct(
      all.flatMap(({ objects }) => objects),
      ({ kind, name, isMention }) => `${kind} ${name} ${isMention}`,
    ),
    actions: distinct(
      all.flatMap(({ actions }) => actions),
      formatCommand,
    ),
  };
}

export function withCode(code: CauseCode, message: Message): Advice {
  return { ...toAdvice(message), code };
}

/** Writes the name of an object. */
export function named(kind: ObjectKind, name: string): Advice {
  return { text: name, code: null, objects: [{ kind, name }], actions: [] };
}

export interface CommandOptions {
  /** The words before the target. */
  readonly flags?: readonly (string | Placeholder)[];
  /** The words after the target. */
  readonly rest?: readonly (string | Placeholder)[];
  readonly loses?: DataLoss;
}

/** A word that the user must replace with a value. */
export interface Placeholder {
  readonly placeholder: string;
}

const objectKinds: readonly string[] = [
  "stack",
  "service",
  "node",
  "volume",
  "network",
  "secret",
  "config",
  "user",
] satisfies ObjectKind[];

/** Writes a `shoal` command in quotes. The first word of `verb` gives the kind of a target's name. */
export function command(
  verb: string,
  target: NamedObject | string | null = null,
  { flags = [], rest = [], loses }: CommandOptions = {},
): Advice {
  const [noun = ""] = verb.split(" ");
  const name = typeof target === "string" ? target : target?.name;
  const object =
    typeof target !== "string"
      ? target
      : objectKinds.includes(noun)
        ? { kind: noun as ObjectKind, name: target }
        : null;
  const words = [...verb.split(" "), ...flags, ...(name === undefined ? [] : [name]), ...rest];
  const action: Action = {
    verb,
    target: object,
    words: words.map((word) => (typeof word === "string" ? word : word.placeholder)),
    placeholders: words.flatMap((word) => (typeof word === "string" ? [] : [word.placeholder])),
    loses: loses ?? null,
  };
  const objects = object === null ? [] : [object];
  return { text: quoteCommand(action), code: null, objects, actions: [action] };
}

/** Returns the line that a user types. */
export function formatCommand({ words }: Pick<Action, "words">): string {
  return ["shoal", ...words.map(shellQuote)].join(" ");
}

/** Returns the command as it stands in the text. */
export function quoteCommand(action: Pick<Action, "words">): string {
  return `"${formatCommand(action)}"`;
}

/** Returns true if the advice tells a program more than a plain text does. */
export function hasData({ code, objects, actions }: Meaning): boolean {
  return code !== null || objects.length > 0 || actions.length > 0;
}

export function getText(message: Message): string {
  return typeof message === "string" ? message : message.text;
}

/** Changes the words of a message, and keeps its meaning. */
export function mapText(message: Message, change: (text: string) => string): Advice {
  return { ...toAdvice(message), text: change(getText(message)) };
}

export function toMeaning(parts: readonly (Message | null | undefined)[]): Meaning {
  const { code, objects, actions } = joinAdvice(
    parts.filter((part) => part != null),
    "",
  );
  return { code, objects, actions };
}

export function toAdvice(message: Message): Advice {
  return typeof message === "string"
    ? { text: message, code: null, objects: [], actions: [] }
    : message;
}

function distinct<T>(items: readonly T[], getKey: (item: T) => string): readonly T[] {
  return items.length < 2 ? items : [...new Map(items.map((one) => [getKey(one), one])).values()];
}
