/**
 * Renders docs/reference/limits.md from the tags in the doc comments of constants:
 *
 *     @limit SECTION: WHAT IS LIMITED[, in UNIT]. [NOTES]
 *
 * The tag is one paragraph. Further paragraphs are for readers of the code. The constant is a number
 * or simple arithmetic, and bytes and milliseconds are shown in larger units. A new section needs no
 * entry here.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { runInNewContext } from "node:vm";
import { compareText, renderPage, renderTable } from "./markdown.ts";

export interface Limit {
  readonly section: string;
  readonly title: string;
  readonly value: string;
  readonly notes: string;
}

/** What applies to a whole section, and the limits that are not constants of the TypeScript code. */
const introductions: Readonly<Record<string, string>> = {
  Connections:
    "Each listener may use a share of the daemon's open-file limit, up to the value in the table, so connections to one listener cannot make another fail. A manager needs a limit of at least 16,384 open files for 5,000 nodes. The package's systemd unit sets `LimitNOFILE=1048576`.\n\nAt its limit, a listener closes an idle connection to make room for a new one. If none is idle, it refuses the new one and logs a warning.",
  "Regular expressions":
    "The `name`, `id` and `reference` filters and the log options `labels-regex` and `env-regex` use [RE2 syntax](https://github.com/google/re2/wiki/Syntax), as in dockerd, and run in linear time. RE2 has no lookaheads or backreferences. A filter that is not a valid expression matches only itself.",
  Templates:
    "These limits apply to Go templates in a service's environment, host name and mounts, in the log option `tag`, and in templated secrets and configs. A spec is checked when it is submitted. A templated secret or config is rendered only when a task starts, so exceeding the limit on steps or output fails that task.",
  "Services and the swarm":
    "A secret must be smaller than 500 KiB, and a config smaller than 1,000 KiB. [Large swarms](large-swarms.md) lists the sizes that are tested.",
  Containers:
    "A node can have 32,768 connections through the [userland proxy](networks.md#published-ports-over-ipv6), which closes a new one if its port already has as many as remain free. Another runtime has 25 s to create or start a container and 10 s for other commands, and a CDI hook has 20 s.",
  Builds: "The number of files in the context of `docker build` has no limit.",
};

/** The larger units, each with its size and the least value that is shown in it. */
const scales: Readonly<Record<string, readonly (readonly [string, number, number])[]>> = {
  bytes: [
    ["GiB", 2 ** 30, 0],
    ["MiB", 2 ** 20, 0],
    ["KiB", 2 ** 10, 0],
  ],
  milliseconds: [
    ["days", 86_400_000, 172_800_000],
    ["h", 3_600_000, 7_200_000],
    ["min", 60_000, 120_000],
    ["s", 1_000, 0],
  ],
};

export function renderLimits(): string {
  const limits = readdirSync("src", { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts"))
    .flatMap((file) => findLimits(file, readFileSync(join("src", file), "utf8")))
    .sort((a, b) => compareText(a.title, b.title));
  const sections = new Set([...Object.keys(introductions), ...limits.map((x) => x.section)]);
  return renderPage("Limits", "the @limit tags in src", [
    "These limits keep a single request from exhausting the daemon's memory, or from blocking the event loop that serves a node's API and, on a manager, its Raft. They are not configurable.",
    "Unless a row says otherwise, a request that exceeds a limit changes nothing and gets status 400 with a message that names the limit. Objects that 0.1.0 stored still load.",
    ...[...sections].sort(compareText).flatMap((section) => {
      const rows = limits.filter((limit) => limit.section === section);
      if (rows.length === 0) throw new Error(`the section ${section} has no limits`);
      const cells = rows.map(({ title, value, notes }) => [title, value, notes]);
      const table = renderTable(["Limit", "Value", "Notes"], cells);
      return [`## ${section}`, introductions[section] ?? [], table].flat();
    }),
  ]);
}

/** Throws for a tag that cannot be read, so that no limit is omitted silently. */
export function findLimits(file: string, source: string): Limit[] {
  return source
    .split("@limit")
    .slice(1)
    .map((rest) => {
      const [, comment = "", arithmetic] =
        /^((?:(?!\*\/).)*)\*\/\s*(?:export )?const \w+(?:: number)? = ([\d_ *+-]+);/s.exec(rest) ??
        [];
      const [paragraph = ""] = comment.split(/\n *\*\n/);
      const text = paragraph.replace(/\s*\n\s*\*?/g, "").trim();
      const [, section, title, unit = "", notes = ""] =
        /^([^:]+): (.+?)(?:, in ([a-z ]+))?\.(?: (.*))?$/.exec(text) ?? [];
      if (arithmetic === undefined || section === undefined || title === undefined) {
        const expected = '"@limit SECTION: WHAT[, in UNIT]. [NOTES]" before a constant number';
        throw new Error(`${file}: expected ${expected}, but found "@limit${rest.slice(0, 80)}"`);
      }
      return { section, title, value: formatValue(runInNewContext(arithmetic), unit), notes };
    });
}

function formatValue(value: number, unit: string): string {
  const scale = scales[unit]?.find(([, size, least]) => value % size === 0 && value >= least);
  const [name, size] = scale ?? [unit, 1];
  return `${(value / size).toLocaleString("en-US")} ${name}`.trim();
}
