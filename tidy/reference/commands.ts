/** Renders docs/reference/commands.md from the command tree of `shoal`. */
import { type CommandSpec, type GroupSpec, listSubcommands } from "../../src/cli/command.ts";
import { type FlagSpec, listCurrent } from "../../src/cli/flag.ts";
import { describeFlag } from "../../src/cli/help.ts";
import { globalFlags, loadCommandTree } from "../../src/cli/program.ts";
import { code, compareText, renderPage, renderTable } from "./markdown.ts";

export interface Command {
  /** The words after `shoal`. */
  readonly path: string;
  readonly spec: CommandSpec;
}

/**
 * The copies of the commands of `docker` and `docker-machine`, by group. They are frozen, so a new
 * command needs no entry. `NAME+FLAG` is a copy to which Shoal has added that flag.
 */
const copies: Readonly<Record<string, string>> = {
  "": "events images import info inspect load ps rmi tag top version",
  context: "create import ls rm update use",
  image: "import inspect load ls rm tag",
  machine:
    "active config env inspect ip kill ls mount regenerate-certs restart rm scp ssh start status stop url version",
  network: "create inspect ls rm",
  node: "demote inspect ls promote ps rm update",
  secret: "create ls rm",
  service: "create+dry-run inspect logs ls ps rm rollback+to scale update+dry-run",
  stack: "ls ps rm",
  swarm: "ca init+mesh join join-token leave unlock unlock-key",
  system: "dial-stdio",
};

/** Returns every command that can be run, including those with an earlier name. */
export async function listCommands(): Promise<readonly Command[]> {
  const visit = (spec: CommandSpec | GroupSpec, parent: string): Command[] => {
    const path = `${parent} ${spec.name}`.trim();
    const below = listSubcommands(spec).flatMap((subcommand) => visit(subcommand, path));
    return "commands" in spec ? below : [{ path, spec }, ...below];
  };
  const commands = (await loadCommandTree()).flatMap((spec) => visit(spec, ""));
  return commands.sort((a, b) => compareText(a.path, b.path));
}

/** Returns each earlier command or flag with the command that replaces it. */
export function listEarlierNames(commands: readonly Command[]): (readonly [string, string])[] {
  return commands.flatMap(({ path, spec }) => {
    const names = [spec.name, ...(spec.aliases ?? [])].map((name) => path.replace(/\S+$/, name));
    return [
      ...names.map((name) => [name, spec.replacedBy] as const),
      ...(spec.flags ?? []).map(
        ({ name, replacedBy }) => [`${path} --${name}`, replacedBy] as const,
      ),
    ].flatMap(([name, current]) => (current === undefined ? [] : [[name, current] as const]));
  });
}

export async function renderCommands(): Promise<string> {
  const all = await listCommands();
  const commands = all.filter(({ spec }) => spec.replacedBy === undefined);
  const sections = new Map<string, Command[]>();
  for (const command of commands) {
    const [word = ""] = command.path.split(" ");
    const isGroup = commands.some(({ path }) => path.startsWith(`${word} `));
    const title = isGroup ? `shoal ${word}` : "Single commands";
    sections.set(title, [...(sections.get(title) ?? []), command]);
  }
  return renderPage("Commands", "the command tree in src/cli/program.ts", [
    "`shoal COMMAND --help` and the man pages show every flag. This page omits the flags that a command shares with its counterpart in `docker` or `docker-machine`, and names a flag in parentheses if its section has already described it. [The daemon](daemon.md) has its own page.",
    `All commands accept ${globalFlags.map(({ name }) => code(`--${name}`)).join(", ")} before their name, as \`docker\` does. \`--format\` takes \`table\`, \`json\` or a Go template, unless it is described.`,
    ...[...sections]
      .sort(([a], [b]) => compareText(a, b))
      .flatMap(([title, members]) => [`## ${title}`, renderSection(members)]),
    "## Names",
    "A command is `shoal NOUN VERB`, and the verb acts on the noun before it. An operation is given up with the command `abort`, which names the operation if the noun alone would not identify it. The earlier names below keep working, but the help omits them.",
    renderTable(
      ["Earlier name", "Current name"],
      listEarlierNames(all).map((names) => names.map((name) => code(`shoal ${name}`))),
    ),
  ]);
}

function renderSection(commands: readonly Command[]): string {
  const described = new Set<string>();
  return commands
    .flatMap((command) => {
      const { path, spec } = command;
      const lines: string[] = [];
      const repeated: string[] = [];
      for (const flag of listOwnFlags(command)) {
        const { syntax, text } = describeFlag(flag);
        const line = `  - ${code(syntax.trim())}: ${toProse(text)}`;
        if (described.has(line) || isTemplateFlag(flag)) repeated.push(code(`--${flag.name}`));
        else lines.push(line);
        described.add(line);
      }
      const usage = `shoal ${path} ${spec.usage.replace(/ ?\[OPTIONS\]/, "").trim()}`.trim();
      const others = repeated.length === 0 ? "" : ` (${repeated.join(", ")})`;
      return [`- ${code(usage)}: ${toProse(spec.summary)}${others}`, ...lines];
    })
    .join("\n");
}

function listOwnFlags({ path, spec }: Command): readonly FlagSpec[] {
  const group = path.split(" ").slice(0, -1).join(" ");
  const copy = copies[group]
    ?.split(" ")
    .map((entry) => entry.split("+"))
    .find(([name]) => name === spec.name);
  return listCurrent(spec.flags ?? [])
    .filter(({ name }) => copy === undefined || copy.includes(name, 1))
    .sort((a, b) => compareText(a.name, b.name));
}

function isTemplateFlag({ name, help }: FlagSpec): boolean {
  return name === "format" && /template/i.test(help);
}

/** Joins the lines of a help text, and escapes what Markdown would interpret. */
function toProse(text: string): string {
  return text.replace(/\s+/g, " ").replace(/[<*]/g, "\\$&");
}
