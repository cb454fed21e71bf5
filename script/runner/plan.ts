/** Decides what a call of `script/test` installs and runs. */
import type { Durations } from "./durations.ts";
import { type Request, UsageError } from "./request.ts";
import { divideLongTests } from "./rotation.ts";
import type { Depth } from "./skips.ts";
import { bootsGuests, isQuick, type Kind, type TestFile } from "./tiers.ts";

/** What the checkout contains. */
export interface Inventory {
  readonly tests: readonly TestFile[];
  /** The source files of the Rust crates. */
  readonly rustSources: readonly string[];
  /** The names of the folders that hold a feature, a component, cluster tests or a crate. */
  readonly folders: readonly string[];
  /** The words before the colon in the names of the hosts tests. */
  readonly hostsParts: readonly string[];
  readonly scenarios: readonly string[];
  readonly durations: Durations;
  /** The share of the long tests that the current commit takes, from 1. */
  readonly shareOfCommit: number;
}

interface FilteredFile extends TestFile {
  /** Runs only the tests whose names contain one of these. Vitest reads them as patterns. */
  readonly filters?: readonly string[];
}

export interface Selection extends FilteredFile {
  readonly depth: Depth;
}

export interface Plan {
  readonly files: readonly Selection[];
  /** The languages whose types and style are checked. */
  readonly checks: readonly ("typescript" | "rust")[];
  /** The arguments for `script/setup`. */
  readonly setup: readonly string[];
  /** The share of the long tests that is added, or null. */
  readonly share: number | null;
}

const kinds: readonly Kind[] = ["unit", "sim", "native", "cluster", "vm", "arm64", "hosts"];

/** Other words that the paths of a feature's tests use for it. */
const synonyms: Readonly<Record<string, readonly string[]>> = {
  distance: ["zones"],
  scaling: ["autoscaling"],
  sleep: ["hold"],
  volumes: ["exclusive"],
};

export function planRun(request: Request, inventory: Inventory): Plan {
  const { tier, words, depth, shard } = request;
  const selected = tier === null ? selectWords(words, inventory) : selectTier(tier, inventory);
  const share = request.share === "commit" ? inventory.shareOfCommit : request.share;
  const shares = divideLongTests(inventory.tests, inventory.durations);
  const rotated = new Set(shares[(share ?? 0) - 1]);
  const files = selected
    .filter((_, index) => index % shard.count === shard.number - 1)
    .map((file): Selection => ({ ...file, depth: rotated.has(file.path) ? "sample" : depth }));
  const isWhole = tier === "quick" || tier === "all";
  const checks: Plan["checks"] = [
    ...(isWhole || words[0] === "unit" ? (["typescript"] as const) : []),
    ...(isWhole || words[0] === "native" ? (["rust"] as const) : []),
  ];
  const setup = new Set(files.flatMap(listNeeds));
  if ((depth !== "short" || share !== null) && setup.has("clients")) setup.add("long");
  return { files, checks, setup: [...setup], share };
}

function listNeeds(file: TestFile): readonly string[] {
  if (isQuick(file) || file.kind === "sim") return [];
  if (file.kind === "native") return ["tools"];
  return ["tools", bootsGuests(file.kind) ? file.kind : "clients"];
}

function selectTier(tier: Request["tier"], { tests }: Inventory): readonly FilteredFile[] {
  const standard = tests.filter(({ kind }) => !bootsGuests(kind));
  return standard.filter((file) => tier === "all" || isQuick(file) === (tier === "quick"));
}

function selectWords(words: readonly string[], inventory: Inventory): readonly FilteredFile[] {
  const kind = kinds.find((name) => name === words[0]);
  if (kind !== undefined) return selectKind(kind, words.slice(1), inventory);
  const unknown = words.find((word) => selectNames([word], inventory).length === 0);
  if (unknown === undefined) return selectNames(words, inventory);
  throw new UsageError(
    `there are no tests named "${unknown}". Give a path, or a word of a path.\nFolders: ${listNames(inventory).join(", ")}\nKinds: ${kinds.join(", ")}`,
  );
}

function selectKind(
  kind: Kind,
  parts: readonly string[],
  { tests, hostsParts }: Inventory,
): readonly FilteredFile[] {
  const files = tests.filter((file) => file.kind === kind);
  if (parts.length === 0) return files;
  if (kind !== "cluster" && kind !== "hosts") {
    throw new UsageError(`the ${kind} tests have no parts: give a name alone, or see --help`);
  }
  const folderOf = ({ path }: TestFile) => path.split("/")[1] ?? "";
  const known = kind === "hosts" ? hostsParts : [...new Set(files.map(folderOf))].sort();
  const unknown = parts.find((part) => !known.includes(part));
  if (unknown !== undefined) {
    throw new UsageError(`the ${kind} tests have no part "${unknown}": use ${known.join(", ")}`);
  }
  if (kind === "cluster") return files.filter((file) => parts.includes(folderOf(file)));
  return files.map((file) => ({ ...file, filters: parts.map((part) => `^${part}: `) }));
}

/** Returns the names of the folders for which there are tests. */
export function listNames(inventory: Inventory): readonly string[] {
  return [...new Set(inventory.folders)]
    .filter((name) => !kinds.some((kind) => kind === name))
    .filter((name) => selectNames([name], inventory).length > 0)
    .sort();
}

/**
 * Selects the files whose path has one of the names as a word, in the singular or the plural. It
 * adds the Rust modules and the simulator's scenarios that have such a name. A path of a file or a
 * directory is also a name.
 */
function selectNames(names: readonly string[], inventory: Inventory): readonly FilteredFile[] {
  const stems = names
    .flatMap((name) => [name, ...(synonyms[name] ?? [])])
    .map((name) => name.replace(/^\.\/|\/$/g, "").replace(/(?<!\.t|\.r|s)s$/, ""))
    .map((name) => name.replace(/[^\w/-]/g, "\\$&"));
  const pattern = new RegExp(`(^|[/._-])(${stems.join("|")})s?($|[/._-])`);
  const listFilters = ({ kind, path }: TestFile): readonly string[] => {
    if (path === "sim/scenarios.sim.ts") {
      return inventory.scenarios.filter((name) => pattern.test(name));
    }
    const sources = /^(.*\/src\/)(lib|main)\.rs$/.exec(path)?.[1];
    if (kind !== "native" || sources === undefined) return [];
    const modules = inventory.rustSources
      .filter((source) => source.startsWith(sources))
      .flatMap((source) => source.slice(sources.length, -".rs".length).split("/"));
    return [...new Set(modules)].filter((name) => pattern.test(name)).map((name) => `${name}::`);
  };
  return inventory.tests.flatMap((file) => {
    if (bootsGuests(file.kind)) return [];
    if (names.includes(file.path) || pattern.test(file.path.replace(/\/lib\.rs$/, "")))
      return [file];
    const filters = listFilters(file);
    return filters.length > 0 ? [{ ...file, filters }] : [];
  });
}
