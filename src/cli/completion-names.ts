/** Generates the part of the completion that asks the daemon for names. All shells run it with `sh`. */
import { type FlagSpec, listSpellings } from "./flag.ts";

/** @limit Services and the swarm: Time that shell completion waits for the names of stacks, services and nodes, in milliseconds. */
const namesWaitMsMax = 3_000;

const listCommands = {
  stack: "stack ls --format '{{.Name}}'",
  service: "service ls --format '{{.Name}}'",
  node: "node ls --format '{{.Hostname}}'",
  context: "context ls --quiet",
};
type NameKind = keyof typeof listCommands;
const kinds = Object.keys(listCommands) as NameKind[];

export interface NamedCommand {
  /** The full command name, such as `shoal service ls`. */
  readonly path: string;
  readonly usage: string;
  readonly flags: readonly FlagSpec[];
}

/** Returns the kind of object that the value of a flag names. */
export function findFlagKind({ name, kind }: FlagSpec): NameKind | undefined {
  return kind === "bool" ? undefined : kinds.find((one) => name.replace(/-(add|rm)$/, "") === one);
}

const wordFlags = "availability format resolve-image role since tail task timeout to until".split(
  " ",
);

/** Returns true if neither a file nor a command can be the value of a flag. */
export function takesWord(flag: FlagSpec): boolean {
  const isWord = flag.kind !== "bool" && wordFlags.includes(flag.name);
  return isWord || findFlagKind(flag) !== undefined;
}

/**
 * The script takes the words before the cursor, and prints the names that can follow them. It prints
 * only those that need no quotes, because a node chooses its own name.
 */
export function namesScript(program: string, commands: readonly NamedCommand[]): string {
  const positions = commands.flatMap(listPositions);
  const used = commands.filter(({ path }) => positions.some((one) => one.path === path));
  const places = commands.filter(({ path }) =>
    used.some((one) => `${one.path} `.startsWith(`${path} `)),
  );
  const valueFlags = places.flatMap(({ path, flags }) =>
    flags
      .filter(({ kind }) => kind !== "bool")
      .flatMap(listSpellings)
      .map((flag) => `"${path} ${flag}"`),
  );
  const branches = kinds.map((kind) => {
    const patterns = positions.filter((one) => one.kind === kind).map(({ pattern }) => pattern);
    // Contexts are local, and the global flags may end with one that still lacks its value.
    const flags = kind === "context" ? "" : '"$@" ';
    return `${patterns.join("|")}) set -- ${flags}${listCommands[kind]} ;;`;
  });
  return `program=$(command -v "$1") || program=${program}
shift
place=${program} count=0 flag=
for word; do
  shift
  if [ -n "$flag" ]; then
    flag=
  else
    case "$place $word" in
    ${valueFlags.join("|")}) flag=$word ;;
    ${places.map(({ path }) => `"${path}"`).join("|")}) [ $count = 0 ] && place="$place $word" ;;
    "$place -"*) ;;
    *) count=$((count + 1)) ;;
    esac
  fi
  # The global flags select the daemon.
  [ "$place $count" = "${program} 0" ] && set -- "$@" "$word"
done
case "$place:\${flag:-$count}" in
${branches.join("\n")}
*) exit ;;
esac
{
  SSH_ASKPASS=false SSH_ASKPASS_REQUIRE=force "$program" "$@" &
  listing=$!
  { sleep ${namesWaitMsMax / 1000} && kill -KILL $listing; } >/dev/null &
  wait $listing
  kill $!
} </dev/null 2>/dev/null | LC_ALL=C grep -E '^[A-Za-z0-9][A-Za-z0-9_.-]*$'
`;
}

/** Returns the patterns for `COMMAND:FLAG` and `COMMAND:INDEX` at which a name is expected. */
function listPositions({ path, usage, flags }: NamedCommand) {
  const words = usage
    .replaceAll(" | ", "|")
    .split(" ")
    .filter((word) => word !== "[OPTIONS]" && !word.startsWith("-"));
  const ofArguments = words.flatMap((word, index) => {
    const kind = kinds.find((one) => new RegExp(`\\b${one.toUpperCase()}\\b`).test(word));
    const pattern = word.includes("...") ? `"${path}:"[${index}-9]*` : `"${path}:${index}"`;
    return kind === undefined ? [] : { path, kind, pattern };
  });
  const ofFlags = flags.flatMap((flag) => {
    const kind = findFlagKind(flag);
    if (kind === undefined) return [];
    return listSpellings(flag).map((spelling) => ({
      path,
      kind,
      pattern: `"${path}:${spelling}"`,
    }));
  });
  return [...ofArguments, ...ofFlags];
}
