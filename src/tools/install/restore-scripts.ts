/** The scripts with which `shoal swarm create --restore` examines servers. They install nothing. */

import { defaultSocketPath } from "../../io/ssh/ssh-destination.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { defaultDataRoot } from "../../model/defaults.ts";
import type { PackageFormat } from "./facts.ts";
import { directory as packageDirectory, unpackScript } from "./scripts.ts";

export interface Holdings {
  readonly freeBytes: number;
  /** Some entries of the data root that a restore would meet, such as `volumes/db`. */
  readonly data: readonly string[];
  readonly hasRestic: boolean;
  /** True if the repository's directory exists, or the repository is no directory. */
  readonly reachesRepository: boolean;
}

/** `directory` is the path of the repository, or null if it is on a server. */
export function holdingsScript(directory: string | null): string {
  const test =
    directory === null ? "true" : `timeout 20 test -f ${shellQuote(`${directory}/config`)}`;
  return `{
root=$(shoal -H unix://${defaultSocketPath} info --format '{{.DockerRootDir}}' 2> /dev/null) || root=
root=\${root:-${defaultDataRoot}}
for path in "$root"/volumes/*/ "$root"/containers/*/; do
  [ ! -d "$path" ] || echo "data \${path#"$root"/}"
done | head -n 3
until [ -d "$root" ]; do root=$(dirname "$root"); done
echo "free $(df -Pk "$root" | awk 'NR == 2 { print $4 }')"
! command -v restic > /dev/null || echo "restic yes"
! ${test} || echo "repository yes"
} | sed 's/^/shoal-fact /'`;
}

export function parseHoldings(output: string): Holdings {
  const all = (key: string) =>
    [...output.matchAll(new RegExp(`shoal-fact ${key} (.*)`, "g"))].map(([, value = ""]) => value);
  return {
    freeBytes: Number(all("free")[0] ?? 0) * 1024,
    data: all("data").map((path) => path.replace(/\/$/, "")),
    hasRestic: all("restic").length > 0,
    reachesRepository: all("repository").length > 0,
  };
}

/**
 * Runs `shoal system survey-backup` on standard input. If `format` is set, it uses the package that
 * the check has left on the server. A missing restic is unpacked beside it, with private package lists.
 */
export function surveyScript(format: PackageFormat | null): string {
  const apt = `apt-get -q -o Dir::State::Lists="$tree/lists" -o Dir::Cache="$tree/cache" -o APT::Sandbox::User=root`;
  return `set -e
mkdir -p ${packageDirectory}
tree=$(mktemp -d ${packageDirectory}/unpacked.XXXXXX)
trap 'rm -rf "$tree"; rmdir ${packageDirectory} 2> /dev/null || true' EXIT
${format === null ? "" : unpackScript(format)}
if ! command -v restic > /dev/null; then
  mkdir -p "$tree/lists/partial" "$tree/cache"
  (cd "$tree" && { ${apt} update || true; } && ${apt} download restic && dpkg-deb --extract restic_*.deb "$tree") > "$tree/log" 2>&1 < /dev/null ||
    { echo "restic cannot be downloaded, so install it on the server: $(tail -n 3 "$tree/log")" >&2; exit 1; }
fi
PATH=$tree/usr/bin:$PATH TMPDIR=$tree XDG_CACHE_HOME=$tree shoal system survey-backup`;
}
