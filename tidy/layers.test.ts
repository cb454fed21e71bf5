/** Checks the imports of all source files against the table of directories in ARCHITECTURE.md. */
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";

const features =
  "volumes access stacks policy http alerts logs distance maintenance mesh scaling sleep".split(
    " ",
  );

/**
 * Code that only decides, apart from its adapters. It uses no Node module, package, clock,
 * randomness or promise.
 */
const pure = [
  ..."lib model raft store scheduler doctor specs */model */control stacks/files".split(" "),
  "alerts/detection",
  "http/issuer/decisions",
  "image/dockerfile",
  "manager/allocator",
  "manager/common",
  "manager/dispatcher/assignments.ts",
  "manager/dispatcher/assignments-peers.ts",
  "manager/dispatcher/assignments-touched.ts",
  "manager/orchestrator",
  "manager/placement",
  "overlay-net/plan",
  "policy/node/policy.ts",
];
/** The files in those directories that wait for requests. */
const impure = ["stacks/files/deploy/deployment.ts"];
/** The only directories that may import each package. */
const packageOwners: Readonly<Record<string, string>> = {
  "@peculiar/x509": "io access/node/adapters http/node/adapters http/issuer/adapters",
  "@xterm/addon-fit": "dashboard",
  "@xterm/xterm": "dashboard",
  "acme-client": "http/issuer/adapters",
  bcryptjs: "image",
  commander: "cli",
  fastify: "api */api",
  "find-my-way": "api",
  level: "worker/adapters",
  "modern-tar": "maintenance/cli",
  msgpackr: "wire",
  nodemailer: "alerts/notifier/adapters",
  pino: "io",
  preact: "dashboard",
  re2js: "patterns",
  "reflect-metadata": "io access/node/adapters http/node/adapters http/issuer/adapters",
  undici: "io alerts/notifier/adapters",
  ws: "io",
  yaml: "engine/adapters stacks/files/adapters",
};

interface Row {
  readonly paths: readonly string[];
  readonly allowed: readonly string[];
}

const shorten = (path: string) => path.replace(/^(features|tools)\//, "");
const paths = new Map(
  readdirSync("src", { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts") && !/\.(test|bench)\.ts$|\/testing\//.test(file))
    .map((path) => [shorten(path), path]),
);
const files = [...paths.keys()];
const read = (file: string) => readFileSync(join("src", paths.get(file) ?? ""), "utf8");
const topDirectory = (file: string) => file.split("/")[0] ?? "";
const isAdapter = (file: string) => file.includes("/adapters/");
const isPure = (file: string) =>
  pure.some((path) => isIn(file, path)) && !isAdapter(file) && !impure.includes(file);
const rows = readRows();
const imports = new Map(files.map((file) => [file, readImports(file)]));

/** `path` names a file or a directory, in which `*` stands for a feature. */
function isIn(file: string, path: string): boolean {
  const top = topDirectory(file);
  const prefix = features.includes(top) ? path.replace("*", top) : path;
  return file === prefix || file.startsWith(`${prefix}/`);
}

function readRows(): readonly Row[] {
  const listPaths = (cell: string) => [...cell.matchAll(/`(\S+)`/g)].map(([, path = ""]) => path);
  const lines = readFileSync("ARCHITECTURE.md", "utf8").matchAll(/^\| (`.*`) \|.*\|(.*)\|$/gm);
  const above: string[] = [];
  return [...lines].map(([, names = "", cell = ""]) => {
    const paths = listPaths(names);
    const implied = above.filter(
      (path) => cell.includes("the rows above") || ["lib", "model", "*/model"].includes(path),
    );
    above.push(...paths);
    return { paths, allowed: [...paths, ...implied, ...listPaths(cell)] };
  });
}

/** Returns the most specific row of a file, and its unit: the row, or one feature's share of it. */
function locate(file: string): { row: Row; unit: string } | undefined {
  const [match] = rows
    .flatMap((row) => row.paths.filter((path) => isIn(file, path)).map((path) => ({ row, path })))
    .toSorted((a, b) => b.path.length - a.path.length);
  if (match === undefined) return undefined;
  const { row, path } = match;
  const top = topDirectory(file);
  return { row, unit: features.includes(top) ? path.replace("*", top) : row.paths.join(", ") };
}

function mayImport(file: string, target: string): boolean {
  const allowed = [...(locate(file)?.row.allowed ?? []), ...(isAdapter(file) ? ["io"] : [])];
  if (isAdapter(target) && !allowed.includes("io")) return false;
  return allowed.some((path) => isIn(target, path));
}

/** Returns the static, type-only and dynamic imports of a file. Local paths are relative to src. */
function readImports(file: string): { local: string[]; packages: string[] } {
  const pattern = /(?:^(?:import|export)\b[^"'`;]*?\bfrom |^import |\bimport\()"([^"]+)"/gm;
  const targets = [...read(file).matchAll(pattern)].map(([, target = ""]) => target);
  return {
    local: targets
      .filter((target) => target.startsWith(".") && !target.endsWith(".json"))
      .map((target) => shorten(join(dirname(paths.get(file) ?? ""), target))),
    packages: targets.filter((target) => !target.startsWith(".")),
  };
}

function findCycles(graph: ReadonlyMap<string, Iterable<string>>): readonly string[] {
  const cycles: string[] = [];
  const finished = new Set<string>();
  const visit = (name: string, path: readonly string[]): void => {
    if (finished.has(name)) return;
    if (path.includes(name)) {
      cycles.push([...path.slice(path.indexOf(name)), name].join(" -> "));
      return;
    }
    for (const target of graph.get(name) ?? []) visit(target, [...path, name]);
    finished.add(name);
  };
  for (const name of graph.keys()) visit(name, []);
  return cycles;
}

/** Returns the other groups that the files of each group import. */
function groupImports(groupOf: (file: string) => string): ReadonlyMap<string, ReadonlySet<string>> {
  const graph = new Map<string, Set<string>>();
  for (const [file, { local }] of imports) {
    const group = groupOf(file);
    const targets = local.map(groupOf).filter((target) => target !== group);
    graph.set(group, new Set([...(graph.get(group) ?? []), ...targets]));
  }
  return graph;
}

test("every file has a row, and every listed path has files", () => {
  expect(files.filter((file) => locate(file) === undefined)).toEqual([]);
  const listed = new Set([...rows.flatMap(({ allowed }) => allowed), ...pure, ...impure]);
  expect([...listed].filter((path) => !files.some((file) => isIn(file, path)))).toEqual([]);
});

test("each directory imports only what its row allows", () => {
  const violations = [...imports].flatMap(([file, { local }]) =>
    local.filter((target) => !mayImport(file, target)).map((target) => `${file} imports ${target}`),
  );
  expect(violations).toEqual([]);
});

test("each package is imported only by its owners, and none by pure code", () => {
  const violations = [...imports].flatMap(([file, { packages }]) =>
    packages
      .filter((target) => {
        // A hash is a pure function.
        if (file === "store/digest.ts" && target === "node:crypto") return false;
        if (isPure(file)) return true;
        const name = /^(@[^/]+\/)?[^/]+/.exec(target)?.[0] ?? "";
        const owners = packageOwners[name]?.split(" ") ?? [];
        return !target.startsWith("node:") && !owners.some((owner) => isIn(file, owner));
      })
      .map((target) => `${file} imports ${target}`),
  );
  expect(violations).toEqual([]);
});

test("no files import each other in a cycle, not even for types", () => {
  expect(findCycles(groupImports((file) => file))).toEqual([]);
});

test("no rows of the table import each other in a cycle, not even for types", () => {
  // The model joins the labels of the features, so all models count as one row.
  const graph = groupImports((file) =>
    isIn(file, "*/model") ? "model" : (locate(file)?.unit ?? file),
  );
  expect(graph.get("manager")).toContain("volumes/control");
  expect(findCycles(graph)).toEqual([]);
});

test("each directory of io is used by several directories", () => {
  const graph = groupImports((file) =>
    isIn(file, "io") ? file.split("/", 2).join("/") : topDirectory(file),
  );
  const listUsers = (adapter: string): ReadonlySet<string> => {
    const reached = new Set([adapter]);
    for (const name of reached) {
      if (!isIn(name, "io")) continue;
      for (const [user, targets] of graph) if (targets.has(name)) reached.add(user);
    }
    return new Set([...reached].filter((name) => !isIn(name, "io")));
  };
  // Only membership opens the Raft log, but it stores the rows of every feature.
  const adapters = [...graph.keys()].filter((name) => isIn(name, "io") && name !== "io/raft-log");
  expect(adapters).toContain("io/files");
  expect(adapters.filter((adapter) => listUsers(adapter).size < 2)).toEqual([]);
});

test("pure code uses no clock, randomness or promise", () => {
  const forbidden =
    /\b(Date\.now|new Date\(\)|Math\.random|setTimeout|setInterval|performance\.|process\.|async |await |Promise<)/;
  // The lib directory and the types.ts files declare the interfaces that adapters implement.
  const checked = files.filter((file) => isPure(file) && !/^lib\/|\/types\.ts$/.test(file));
  const violations = checked.flatMap((file) =>
    read(file)
      .split("\n")
      .flatMap((line, index) => {
        const code = line.replace(/\/\/.*$|^\s*\*.*$|\/\*.*\*\//, "");
        return forbidden.test(code) ? [`${file}:${index + 1}: ${line.trim()}`] : [];
      }),
  );
  expect(violations).toEqual([]);
});
