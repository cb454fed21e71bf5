/** Scripts that complete commands and flags in people's shells, made from the same specs as the commands themselves. */
import type { CommandSpec, GroupSpec } from "./command.ts";
import type { Shell } from "./commands/completion.ts";
import type { FlagSpec } from "./flag.ts";

/** A program or command, and the words that may come next. */
interface Place {
  /** From the program on: `shoal service ls`. */
  readonly path: string;
  readonly commands: readonly { readonly name: string; readonly summary: string }[];
  readonly flags: readonly FlagSpec[];
}

const help: FlagSpec = { name: "help", kind: "bool", help: "Print usage" };

export function completionOf(
  shell: Shell,
  program: string,
  commands: readonly (CommandSpec | GroupSpec)[],
  flags: readonly FlagSpec[],
): string {
  const places = placesOf({ path: program, commands, flags: [...flags, help] }, commands);
  switch (shell) {
    case "bash":
      return bashScript(program, places);
    case "zsh":
      return zshScript(program, places);
    case "fish":
      return fishScript(program, places);
    default:
      return shell satisfies never;
  }
}

function placesOf(place: Place, commands: readonly (CommandSpec | GroupSpec)[]): readonly Place[] {
  return [
    place,
    ...commands.flatMap((spec) => {
      const inner = "commands" in spec ? spec.commands : [];
      const flags = [...("flags" in spec ? (spec.flags ?? []) : []), help];
      const names = [spec.name, ...("aliases" in spec ? (spec.aliases ?? []) : [])];
      return names.flatMap((name) =>
        placesOf({ path: `${place.path} ${name}`, commands: inner, flags }, inner),
      );
    }),
  ];
}

const dashed = ({ name, short }: FlagSpec): readonly string[] =>
  short === undefined ? [`--${name}`] : [`-${short}`, `--${name}`];

function bashScript(program: string, places: readonly Place[]): string {
  const table = (name: string, words: (place: Place) => readonly string[]) =>
    `declare -gA _${program}_${name}=(\n${places
      .map((place) => `  ["${place.path}"]="${words(place).join(" ")}"\n`)
      .join("")})\n`;
  return `# Completion of bash for ${program}.
${table("commands", ({ commands }) => commands.map(({ name }) => name))}${table("flags", ({ flags }) => flags.flatMap(dashed))}
_${program}() {
  local path=${program} word current=\${COMP_WORDS[COMP_CWORD]}
  for word in "\${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    [ -z "\${_${program}_flags["$path $word"]+known}" ] || path="$path $word"
  done
  case $current in
  -*) word=\${_${program}_flags[$path]} ;;
  *) word=\${_${program}_commands[$path]} ;;
  esac
  COMPREPLY=($(compgen -W "$word" -- "$current"))
}
complete -o default -F _${program} ${program}
`;
}

function zshScript(program: string, places: readonly Place[]): string {
  const quoted = (text: string) => `'${text.replaceAll("'", "'\\''")}'`;
  const item = (name: string, text: string) => `${name}:${text.replaceAll("\\", "\\\\")}`;
  const table = (name: string, items: (place: Place) => readonly string[]) =>
    `typeset -gA _${program}_${name}=(\n${places
      .map((place) => `  ${quoted(place.path)} ${quoted(items(place).join("\n"))}\n`)
      .join("")})\n`;
  return `#compdef ${program}
# Completion of zsh for ${program}.
${table("commands", ({ commands }) => commands.map((one) => item(one.name, one.summary)))}${table(
  "flags",
  ({ flags }) => flags.flatMap((flag) => dashed(flag).map((name) => item(name, flag.help))),
)}
_${program}() {
  local place=${program} word
  local -a items
  for word in "\${(@)words[2,CURRENT-1]}"; do
    (( \${+_${program}_flags[$place $word]} )) && place="$place $word"
  done
  if [[ \${words[CURRENT]} == -* ]]; then
    items=("\${(@f)_${program}_flags[$place]}")
    _describe -o option items
  elif [[ -n \${_${program}_commands[$place]} ]]; then
    items=("\${(@f)_${program}_commands[$place]}")
    _describe command items
  else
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

function fishScript(program: string, places: readonly Place[]): string {
  const quoted = (text: string) => `'${text.replace(/[\\']/g, "\\$&")}'`;
  const lines = places.flatMap(({ path, commands, flags }) => {
    const here = `complete -c ${program} -n ${quoted(`test (__${program}_place) = ${quoted(path)}`)}`;
    return [
      ...commands.map(({ name, summary }) => `${here} -f -a ${name} -d ${quoted(summary)}`),
      ...flags.map((flag) => {
        const short = flag.short === undefined ? "" : ` -s ${flag.short}`;
        const value = flag.kind === "bool" ? "" : " -r";
        return `${here}${short} -l ${flag.name}${value} -d ${quoted(flag.help)}`;
      }),
    ];
  });
  const known = places.map(({ path }) => quoted(path)).join(" ");
  return `# Completion of fish for ${program}.
set -g __${program}_places ${known}
function __${program}_place
    set -l place ${program}
    for word in (commandline -opc)[2..]
        contains -- "$place $word" $__${program}_places; and set place "$place $word"
    end
    echo $place
end
${lines.join("\n")}
`;
}
