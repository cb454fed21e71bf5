/** The parts of a release's checks, and the files on which the result of each depends. */
import { createHash } from "node:crypto";
import { seedLimit } from "./request.ts";

/** The commits from which a swarm can be upgraded. */
export const releasedCommits: readonly string[] = [
  "52d8ce6",
  "1740eea",
  "6f0cfbd0",
  "5d212bb8",
  "f9684651",
];

export interface Part {
  readonly name: string;
  /** A shell command. SHOAL_TEST_SEED is set for it. */
  readonly command: string;
  /** An estimate for two CPU cores without KVM, or null if the part needs `--exhaustive`. */
  readonly minutes: number | null;
  uses(path: string): boolean;
}

export interface Layout {
  /** The text of each TypeScript file in cluster-tests, by path. */
  readonly clusterSources: ReadonlyMap<string, string>;
  /** The parts of the hosts tests that share two guests. */
  readonly serverParts: readonly string[];
  /** The parts of the hosts tests that boot their own guests. */
  readonly otherHostsParts: readonly string[];
}

/** One part has several folders, so that both workers stay busy. cluster-other has the rest. */
const clusterGroups = [
  { name: "failures", folders: ["failures", "machines", "raft-faults", "swarm"], minutes: 22 },
  { name: "networks", folders: ["http", "mesh", "networks", "sleep"], minutes: 22 },
  { name: "data", folders: ["examples", "import", "logs", "volumes"], minutes: 19 },
];

const isProse = (path: string) => /^(docs|design|\.github|\.ci)\/|^(?!src\/).*\.md$/.test(path);
const isTest = (path: string) => /\.(test|sim|cluster|vm|arm64|hosts)\.ts$/.test(path);
const isCode = (path: string) => !isProse(path) && !isTest(path);
const isNative = (path: string) => /^(native\/|script\/|package\.json$)/.test(path) && isCode(path);

export function listParts(layout: Layout, isExhaustive: boolean): readonly Part[] {
  const pick = <T>(sampled: T, exhaustive: T) => (isExhaustive ? exhaustive : sampled);
  const test = `script/test ${pick("--sample", "--long")}`;
  const part = (name: string, minutes: number | null, command: string, uses = isCode): Part => ({
    name,
    command,
    minutes,
    uses,
  });
  const usesTests = (pattern: RegExp) => selectInputs(pattern, layout.clusterSources);
  const cluster = (name: string, minutes: number, folders: readonly string[]) => {
    const uses = usesTests(new RegExp(`^cluster-tests/(${folders.join("|")})/.*\\.cluster\\.ts$`));
    return part(`cluster-${name}`, minutes, `${test} cluster ${folders.join(" ")}`, uses);
  };
  const otherFolders = [...layout.clusterSources.keys()]
    .filter((path) => path.endsWith(".cluster.ts"))
    .map((path) => path.split("/")[1] ?? "")
    .filter((folder) => !clusterGroups.some(({ folders }) => folders.includes(folder)));
  const hosts = (name: string, minutes: number | null, parts: string, variables = "") =>
    part(
      `hosts-${name}`,
      minutes,
      `${variables}script/test hosts ${parts}`,
      usesTests(/\.hosts\./),
    );
  const client = (name: string, minutes: number | null) =>
    part(`client-${name}`, minutes, `script/conformance ${name}`);
  const seed = "$SHOAL_TEST_SEED";
  return [
    // Unit tests compare the manual with the code, and check every source file.
    part("unit", 8, `SHOAL_TEST_COMPOSE=docker-compose-plugin ${test} unit`, () => true),
    part("sim", 4, pick("script/test sim", `ALL_MUTANTS=1 ${test} sim`), usesTests(/\.sim\.ts$/)),
    part("native", 6, `${test} native`, isNative),
    ...clusterGroups.map(({ name, minutes, folders }) => cluster(name, minutes, folders)),
    cluster("other", 19, [...new Set(otherFolders)].sort()),
    ...releasedCommits.map((commit) => part(`upgrade-${commit}`, 1, `script/upgrade ${commit}`)),
    ...[client("docker-py", 3), client("dockerode", 1), client("compose", 2)],
    client("pre-start", 1),
    ...[client("ansible", null), client("testcontainers", null)],
    part("differential", 1, `script/conformance differential --seeds ${pick(20, 300)}`),
    part("faults", 3, `script/faults --from ${seed} --seeds 1`),
    part("fuzz", null, "script/fuzz --minutes 1", isNative),
    part("soak-simulator", 6, `script/soak --simulator --seed ${seed} --seeds ${pick(40, 400)}`),
    part("soak", 6, `script/soak --seed ${seed} --minutes ${pick(5, 30)}`),
    ...layout.otherHostsParts.map((name) => hosts(name, name === "https" ? 10 : null, name)),
    hosts("servers", null, layout.serverParts.join(" ")),
    hosts("debian-13", null, "tutorial https", "HOSTS_OS=debian-13 "),
    part("vm", null, "script/test vm", usesTests(/\.vm\.ts$/)),
    part("arm64", null, "SHOAL_NODE=$SHOAL_NODE_ARM64 script/test arm64", usesTests(/\.arm64\./)),
  ];
}

/**
 * A part uses all code, its own tests, and the pages whose paths are quoted in these tests or in
 * the helpers that they import.
 */
function selectInputs(
  tests: RegExp,
  sources: ReadonlyMap<string, string>,
): (path: string) => boolean {
  const readers = new Set([...sources.keys()].filter((path) => tests.test(path)));
  const pages = new Set<string>();
  for (const reader of readers) {
    const text = sources.get(reader) ?? "";
    for (const [, page = ""] of text.matchAll(/"([\w./-]+\.md)"/g)) pages.add(page);
    for (const [, target = ""] of text.matchAll(/from "(\.[^"]+)"/g)) {
      readers.add(new URL(target, `file:///${reader}`).pathname.slice(1));
    }
  }
  return (path) => isCode(path) || tests.test(path) || pages.has(path);
}

/**
 * Returns the name under which the result of a part is kept. `blobs` has Git's hash of each file,
 * and `settings` whatever else changes the result.
 */
export function computeKey(
  part: Part,
  blobs: ReadonlyMap<string, string>,
  settings: readonly string[],
): string {
  const inputs = [...blobs].filter(([path]) => part.uses(path)).sort();
  const text = JSON.stringify([part.command, settings, inputs]);
  return createHash("sha256").update(text).digest("hex").slice(0, 16);
}

/** The same files get the same seed, so that a second run cannot avoid a case that has failed. */
export function deriveSeed(key: string): number {
  return Number.parseInt(key.slice(0, 8), 16) % seedLimit;
}
