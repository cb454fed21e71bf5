/** Checks the imports of all source files against the layers, and the purity of the code that decides. */
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { layers } from "./layers.ts";

/**
 * Code that only decides, apart from its adapters. It uses no Node module, package, clock,
 * randomness or promise.
 */
const pure = [
  ..."lib model raft store scheduler doctor features/*/model features/*/control features/stacks/files".split(
    " ",
  ),
  "features/alerts/detection",
  "features/http/issuer/decisions",
  "specs/dockerfile",
  "specs/engine-types.ts",
  "specs/service-values.ts",
  "specs/values.ts",
  "manager/allocator",
  "manager/common",
  "manager/dispatcher/assignments.ts",
  "manager/dispatcher/assignments-peers.ts",
  "manager/dispatcher/assignments-touched.ts",
  "manager/orchestrator",
  "manager/placement",
  "overlay-net/plan",
  "overlay-net/firewall/forwarding-rules.ts",
  "overlay-net/firewall/parse-rules.ts",
  "overlay-net/firewall/ruleset.ts",
];
/** The files in those directories that wait for requests. features/*/
const impure = ["features/mesh/control/sessions.ts", "features/stacks/files/deploy/deployment.ts"];
/** The only directories that may import each package. features/*/
const packageOwners: Readonly<Record<string, string>> = {
  "@peculiar/x509":
    "io features/access/node/adapters features/http/node/adapters features/http/issuer/adapters",
  "@xterm/addon-fit": "dashboard",
  "@xterm/xterm": "dashboard",
  "acme-client": "features/http/issuer/adapters",
  bcryptjs: "image",
  commander: "cli",
  fastify: "api features/*/api",
  "find-my-way": "api",
  ignore: "features/stacks/project/mounts",
  level: "worker/adapters",
  "log-update": "features/stacks/cli/report",
  "slice-ansi": "features/stacks/cli/report",
  "modern-tar": "features/maintenance/cli",
  msgpackr: "wire features/history/store",
  nodemailer: "features/alerts/notifier/adapters",
  pino: "io",
  preact: "dashboard",
  jose: "features/login/node/adapters",
  "openid-client": "features/login/node/adapters",
  re2js: "patterns",
  "reflect-metadata":
    "io features/access/node/adapters features/http/node/adapters features/http/issuer/adapters",
  undici: "io features/alerts/notifier/adapters",
  uplot: "dashboard",
  ws: "io",
  yaml: "engine/adapters features/stacks/files/adapters",
};

const files = readdirSync("src", { recursive: true, encoding: "utf8" }).filter(
  (file) => file.endsWith(".ts") && !/\.(test|bench)\.ts$|\/testing\//.test(file),
);
const read = (file: string) => readFileSync(join("src", file), "utf8");
/** Each feature and each tool counts as a folder. */
const folderOf = (file: string) => /^((features|tools)\/)?[^/]+/.exec(file)?.[0] ?? "";
const isAdapter = (file: string) => file.includes("/adapters/");
const isPure = (file: string) =>
  pure.some((path) => isIn(file, path)) && !isAdapter(file) && !impure.includes(file);
const imports = new Map(files.map((file) => [file, readImports(file)]));
const places = layers
  .flatMap(([layer, paths, allowed]) =>
    paths
      .split(" ")
      .map((path) => ({ layer, path, allowed: [layer, "data", ...allowed.split(" ")] })),
  )
  .toSorted((a, b) => b.path.length - a.path.length);
const locate = (file: string) => places.find(({ path }) => isIn(file, path));

/** `path` names a file or a directory, in which `*` stands for a feature. */
function isIn(file: string, path: string): boolean {
  const prefix = path.replace("*", file.split("/")[1] ?? "");
  return file === prefix || file.startsWith(`${prefix}/`);
}

function mayImport(file: string, target: string): boolean {
  const allowed = [...(locate(file)?.allowed ?? []), ...(isAdapter(file) ? ["io"] : [])];
  if (allowed.includes("all")) return true;
  if (isAdapter(target) && !allowed.includes("io")) return false;
  return allowed.includes(locate(target)?.layer ?? "");
}

/** Returns the folder of a file. The data types, and the lists of an entry point, count separately. */
function unitOf(file: string): string {
  const { layer = "", path = "" } = locate(file) ?? {};
  if (layer === "data") return path === "lib" ? path : layer;
  if (layer === "server" || (layer === "roots" && isIn(file, "cli")))
    return `${folderOf(file)} root`;
  return ["daemon/common", "overlay-net/plan"].includes(path) ? path : folderOf(file);
}

/** Returns the static, type-only and dynamic imports of a file. Local paths are relative to src. */
function readImports(file: string): { local: string[]; packages: string[] } {
  const pattern = /(?:^(?:import|export)\b[^"'`;]*?\bfrom |^import |\bimport\()"([^"]+)"/gm;
  const targets = [...read(file).matchAll(pattern)].map(([, target = ""]) => target);
  return {
    local: targets
      .filter((target) => target.startsWith(".") && !target.endsWith(".json"))
      .map((target) => join(dirname(file), target)),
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

test("every file has a layer, and every listed path has files", () => {
  expect(files.filter((file) => locate(file) === undefined)).toEqual([]);
  const listed = [...places.map(({ path }) => path), ...pure, ...impure];
  expect(listed.filter((path) => !files.some((file) => isIn(file, path)))).toEqual([]);
});

test("each layer imports only the lower layers that its row names", () => {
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
        const isHash = file === "store/digest.ts" || file === "lib/sha256.ts";
        if (isHash && target === "node:crypto") return false;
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

test("folders depend in one direction, also for types", () => {
  const graph = groupImports(unitOf);
  expect(graph.get("features/volumes")).toContain("manager");
  expect(findCycles(graph)).toEqual([]);
});

test("each directory of io is used by several directories", () => {
  const graph = groupImports((file) =>
    isIn(file, "io") ? file.split("/", 2).join("/") : folderOf(file),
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
