/** Generates shell completion scripts from the command specs. */
import { shellQuote } from "../lib/shell-quote.ts";
import { type CommandSpec, type GroupSpec, listSubcommands, type Shell } from "./command.ts";
import { findFlagKind, type NamedCommand, namesScript, takesWord } from "./completion-names.ts";
import { type FlagSpec, listCurrent, listSpellings } from "./flag.ts";

/** A command, with the subcommands and flags that can follow it. */
interface CompletionEntry extends NamedCommand {
  readonly commands: readonly { readonly name: string; readonly summary: string }[];
}

const helpFlag: FlagSpec = { name: "help", kind: "bool", help: "Print usage" };

export function completionScript(
  shell: Shell,
  program: string,
  commands: readonly (CommandSpec | GroupSpec)[],
  flags: readonly FlagSpec[],
): string {
  const entries = collectEntries(
    { path: program, usage: "", commands, flags: [...flags, helpFlag] },
    commands,
  );
  switch (shell) {
    case "bash":
      return bashScript(program, entries);
    case "zsh":
      return zshScript(program, entries);
    case "fish":
      return fishScript(program, entries);
    default:
      return shell satisfies never;
  }
}

function collectEntries(
  entry: CompletionEntry,
  commands: readonly (CommandSpec | GroupSpec)[],
): readonly CompletionEntry[] {
  return [
    entry,
    ...commands.flatMap((spec) => {
      const subcommands = listCurrent(listSubcommands(spec));
      const flags = [...listCurrent(spec.flags ?? []), helpFlag];
      const usage = "usage" in spec ? spec.usage : "";
      const names = [spec.name, ...("aliases" in spec ? (spec.aliases ?? []) : [])];
      return names.flatMap((name) =>
        collectEntries(
          { path: `${entry.path} ${name}`, usage, commands: subcommands, flags },
          subcommands,
        ),
      );
    }),
  ];
}

function listWordFlags({ flags }: CompletionEntry): readonly string[] {
  return flags.filter(takesWord).flatMap(listSpellings);
}

function bashScript(program: string, entries: readonly CompletionEntry[]): string {
  const table = (name: string, words: (entry: CompletionEntry) => readonly string[]) =>
    `declare -gA _${program}_${name}=(\n${entries
      .map((entry) => `  ["${entry.path}"]="${words(entry).join(" ")}"\n`)
      .join("")})\n`;
  return `# bash completion for ${program}.
${table("commands", ({ commands }) => commands.map(({ name }) => name))}${table("flags", ({ flags }) => flags.flatMap(listSpellings))}${table("words", listWordFlags)}_${program}_names=${shellQuote(namesScript(program, entries))}

_${program}() {
  local -a before
  local path=${program} word current=\${COMP_WORDS[COMP_CWORD]}
  for word in "\${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    [ -z "\${_${program}_flags["$path $word"]+known}" ] || path="$path $word"
  done
  case $current in
  -*) word=\${_${program}_flags[$path]} ;;
  *)
    # COMP_WORDS splits an address at its colon.
    word=\${COMP_LINE:0:COMP_POINT}
    read -ra before <<<"\${word% *}"
    word=$(sh -c "$_${program}_names" sh "\${before[@]}")
    if [[ " \${_${program}_words[$path]} " == *" \${COMP_WORDS[COMP_CWORD-1]} "* ]]; then
      compopt +o default 2>/dev/null
    else
      word="\${_${program}_commands[$path]} $word"
    fi
    ;;
  esac
  COMPREPLY=($(compgen -W "$word" -- "$current"))
}
complete -o default -F _${program} ${program}
`;
}

function zshScript(program: string, entries: readonly CompletionEntry[]): string {
  const quoted = (text: string) => `'${text.replaceAll("'", "'\\''")}'`;
  const item = (name: string, text: string) => `${name}:${text.replaceAll("\\", "\\\\")}`;
  const table = (name: string, items: (entry: CompletionEntry) => readonly string[]) =>
    `typeset -gA _${program}_${name}=(\n${entries
      .map((entry) => `  ${quoted(entry.path)} ${quoted(items(entry).join("\n"))}\n`)
      .join("")})\n`;
  return `#compdef ${program}
# zsh completion for ${program}.
${table("commands", ({ commands }) => commands.map((command) => item(command.name, command.summary)))}${table(
  "flags",
  ({ flags }) => flags.flatMap((flag) => listSpellings(flag).map((name) => item(name, flag.help))),
)}${table("words", (entry) => [listWordFlags(entry).join(" ")])}typeset -g _${program}_names=${quoted(namesScript(program, entries))}

_${program}() {
  local place=${program} word
  local -a items names
  for word in "\${(@)words[2,CURRENT-1]}"; do
    (( \${+_${program}_flags[$place $word]} )) && place="$place $word"
  done
  if [[ \${words[CURRENT]} == -* ]]; then
    items=("\${(@f)_${program}_flags[$place]}")
    _describe -o option items
    return
  fi
  names=($(sh -c "$_${program}_names" sh "\${(@Q)words[1,CURRENT-1]}"))
  (( $#names )) && compadd -- $names
  if [[ " \${_${program}_words[$place]} " == *" \${words[CURRENT-1]} "* ]]; then
    return 0
  elif [[ -n \${_${program}_commands[$place]} ]]; then
    items=("\${(@f)_${program}_commands[$place]}")
    _describe command items
  elif (( ! $#names )); then
    _files
  fi
}
if [[ \${funcstack[1]} == _${program} ]]; then
  _${program} "$@"
elif (( \${+functions[compdef]} )); then
  compdef _${program} ${program}
fi
`;
}

function fishScript(program: string, entries: readonly CompletionEntry[]): string {
  const quoted = (text: string) => `'${text.replace(/[\\']/g, "\\$&")}'`;
  const lines = entries.flatMap(({ path, commands, flags }) => {
    const prefix = `complete -c ${program} -n ${quoted(`test (__${program}_place) = ${quoted(path)}`)}`;
    return [
      ...commands.map(({ name, summary }) => `${prefix} -f -a ${name} -d ${quoted(summary)}`),
      ...flags.map((flag) => {
        const short = flag.short === undefined ? "" : ` -s ${flag.short}`;
        const names = ` -x -a '(__${program}_names)'`;
        const value =
          flag.kind === "bool" ? "" : findFlagKind(flag) ? names : takesWord(flag) ? " -x" : " -r";
        return `${prefix}${short} -l ${flag.name}${value} -d ${quoted(flag.help)}`;
      }),
    ];
  });
  const knownPaths = entries.map(({ path }) => quoted(path)).join(" ");
  return `# fish completion for ${program}.
set -g __${program}_places ${knownPaths}
function __${program}_place
    set -l place ${program}
    for word in (commandline -opc)[2..]
        contains -- "$place $word" $__${program}_places; and set place "$place $word"
    end
    echo $place
end
function __${program}_names
    sh -c ${quoted(namesScript(program, entries))} sh (commandline -opc)
end
function __${program}_has_names
    string match -q -- '-*' (commandline -ct); and return 1
    set -g __${program}_found (__${program}_names)
    set -q __${program}_found[1]
end
complete -c ${program} -n __${program}_has_names -f -a '$__${program}_found'
${lines.join("\n")}
`;
}
