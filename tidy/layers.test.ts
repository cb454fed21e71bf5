/** Checks the imports of all source files against the table of directories in ARCHITECTURE.md. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";

/** Code that only decides. It uses no Node module, package, clock, randomness or promise. */
const pure = [
  ..."lib model raft store scheduler doctor specs".split(" ").map((name) => `${name}/`),
  "stacks/files/deploy/deploy-plan.ts",
  "image/dockerfile/",
  "access/control/",
  "manager/allocator/",
  "manager/common/",
  "manager/dispatcher/assignments",
  "manager/orchestrator/",
  "manager/placement/",
  "overlay-net/plan/",
];
/** The only directory that may import each package. */
const packageOwners: Readonly<Record<string, string>> = {
  "@peculiar/x509": "io access",
  "@xterm/addon-fit": "dashboard",
  "@xterm/xterm": "dashboard",
  bcryptjs: "image",
  commander: "cli",
  fastify: "api stacks volumes access",
  "find-my-way": "api",
  level: "io",
  msgpackr: "wire",
  pino: "io",
  preact: "dashboard",
  re2js: "patterns",
  "reflect-metadata": "io access",
  undici: "image",
  ws: "io",
  yaml: "io stacks",
};

const files = readdirSync("src", { recursive: true, encoding: "utf8" }).filter(
  (file) => file.endsWith(".ts") && !/\.(test|bench)\.ts$|\/testing\//.test(file),
);
const read = (file: string) => readFileSync(join("src", file), "utf8");
const topDirectory = (file: string) => file.split("/")[0] ?? "";
const isPure = (file: string) => pure.some((prefix) => file.startsWith(prefix));
const layers = readLayers();
const imports = new Map(files.map((file) => [file, readImports(file)]));

/** Returns the directories that each directory may import. */
function readLayers(): ReadonlyMap<string, readonly string[]> {
  const rows = [...readFileSync("ARCHITECTURE.md", "utf8").matchAll(/^\| `(\S+)` \|.*\|(.*)\|$/gm)];
  const all = rows.map(([, name = ""]) => name);
  return new Map(
    rows.map(([, name = "", cell = ""]) => {
      const listed = [...cell.matchAll(/`(\S+)`/g)].map(([, directory = ""]) => directory);
      const allowed = cell.includes("all but")
        ? all.filter((other) => !listed.includes(other))
        : listed;
      return [name, name === "lib" ? [name] : [name, "lib", "model", ...allowed]];
    }),
  );
}

/** Returns the static, type-only and dynamic imports of a file. Local paths are relative to src. */
function readImports(file: string): { local: string[]; packages: string[] } {
  const pattern = /(?:^(?:import|export)\b[^"'`;]*?\bfrom |^import |\bimport\()"([^"]+)"/gm;
  const targets = [...read(file).matchAll(pattern)].map(([, target = ""]) => target);
  return {
    local: targets
      .filter((target) => target.startsWith("."))
      .map((target) => join(dirname(file), target)),
    packages: targets.filter((target) => !target.startsWith(".")),
  };
}

test("the table lists exactly the directories that exist", () => {
  expect([...layers.keys()].sort()).toEqual([...new Set(files.map(topDirectory))].sort());
  expect([...layers.values()].flat().filter((path) => !existsSync(join("src", path)))).toEqual([]);
  expect(pure.filter((prefix) => !files.some((file) => file.startsWith(prefix)))).toEqual([]);
});

test("each directory imports only what its row allows", () => {
  const violations = [...imports].flatMap(([file, { local }]) =>
    local
      .filter(
        (target) => !layers.get(topDirectory(file))?.some((path) => target.startsWith(`${path}/`)),
      )
      .map((target) => `${file} imports ${target}`),
  );
  expect(violations).toEqual([]);
});

test("each package is imported by one directory, and none by pure code", () => {
  const violations = [...imports].flatMap(([file, { packages }]) =>
    packages
      .filter((target) => {
        if (isPure(file)) return true;
        const name = /^(@[^/]+\/)?[^/]+/.exec(target)?.[0] ?? "";
        return (
          !target.startsWith("node:") &&
          !packageOwners[name]?.split(" ").includes(topDirectory(file))
        );
      })
      .map((target) => `${file} imports ${target}`),
  );
  expect(violations).toEqual([]);
});

test("no files import each other in a cycle, not even for types", () => {
  const cycles: string[] = [];
  const finished = new Set<string>();
  const visit = (file: string, path: readonly string[]): void => {
    if (finished.has(file)) return;
    if (path.includes(file)) {
      cycles.push([...path.slice(path.indexOf(file)), file].join(" -> "));
      return;
    }
    for (const target of imports.get(file)?.local ?? []) visit(target, [...path, file]);
    finished.add(file);
  };
  for (const file of files) visit(file, []);
  expect(cycles).toEqual([]);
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
