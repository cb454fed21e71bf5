// Bundles the programs. A bundled daemon needs about half the memory of one that loads its modules one by one.
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { rolldown } from "rolldown";
import { minifySync } from "rolldown/utils";
import { encodeLineTable } from "./line-table.mjs";

const root = join(import.meta.dirname, "..");

/** Packages that load a prebuilt addon from their own folder. msgpackr is bundled without its optional addon. */
const addons = ["classic-level"];
/** In the bundle all of them have one folder, the bundle's own: each looks in one below it instead. */
const addonFolders = {
  name: "addon-folders",
  transform: {
    filter: { id: /node_modules\/classic-level\/binding\.js$/ },
    handler: (code, id) => {
      const [, owner] = /node_modules\/([^/]+)\//.exec(id);
      return { code: code.replace("__dirname", `require("node:path").join(__dirname, "addons/${owner}")`), map: null };
    },
  },
};

/** The issuer sends the requests of acme-client itself, so that axios is left out. Its copy of the X.509 library is the daemon's. */
const acmeRequestLayer = {
  name: "acme-request-layer",
  transform: {
    filter: { id: /node_modules\/acme-client\/src\// },
    handler: (code) => ({
      code: code.replace("require('./axios')", "null").replace("require('@peculiar/x509')", "require('./x509.cjs')"),
      map: null,
    }),
  },
  resolveId: { filter: { id: /^\.\/x509\.cjs$/ }, handler: (id) => ({ id, external: true }) },
};

/** Packages that the daemon needs only when it pulls an image, makes a certificate or looks for GPUs: files of their own. */
const seldom = { undici: "undici.cjs", "@peculiar/x509": "x509.cjs", yaml: "yaml.cjs" };
/**
 * The daemon's bundle has a file for each of these directories, with those of its imports that no earlier file has. V8 needs
 * 8 MB to parse all of it at once, and the C library does not return that memory.
 */
const daemonParts = ["node_modules", "src/io", "src/manager", "src/engine", "src/image", "src/features/volumes", "src/api", "src/features/access"];
/** Packages that Fastify requires for tests and for schemas of routes, which there are none of: left out. */
const unused = ["light-my-request", "@fastify/ajv-compiler", "@fastify/fast-json-stringify-compiler"];
const loadedLate = "const loadedLate = (id) => new Proxy({}, { get: (_, name) => (name === 'default' ? require(id) : require(id)[name]) });";

/**
 * Has the modules that match loaded at their first use, not at the start.
 * Every line keeps its number, so that the source map stays valid.
 */
function loadLate(code, modules) {
  const imports = /^let (\w+) = require\("([^"]+)"\);$/gm;
  const late = new Set();
  const edited = code
    .replace(imports, (line, variable, id) => {
      if (!modules(id)) return line;
      late.add(variable);
      return `const ${variable} = loadedLate("${id in seldom ? `./${seldom[id]}` : id}");`;
    })
    .replace(/^(\w+) = (?:\w+\.)?__toESM\(\1, 1\);$/gm, (line, variable) => (late.has(variable) ? "" : line));
  return edited.replace('"use strict";', (line) => line + loadedLate);
}

/** V8 keeps the source in memory. Functions and classes keep their names, so that stack traces stay readable. */
function compact(name, { code, map }) {
  const { errors, ...result } = minifySync(name, code, {
    compress: false, mangle: { toplevel: true, keepNames: true },
    // Escaping characters afterwards would move the columns.
    codegen: { removeWhitespace: true, asciiOnly: true },
    sourcemap: map !== null, inputMap: map ?? undefined,
  });
  if (errors.length > 0) throw new Error(`minifying ${name}: ${errors[0].message}`);
  return result;
}

/** V8 keeps a file of ASCII alone in half the memory, and compiles it faster. */
function inAscii(code) {
  return code.replace(/[^\0-\x7f]/g, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/**
 * CommonJS, because Node starts it faster. What the program imports while it runs becomes a file beside `file`. Answers
 * the names of the packages that are in it.
 */
export async function bundle(input, file, { external = [], modules = () => false, isCompact = false, hasLineTables = false, parts = [] } = {}) {
  const build = await rolldown({
     cwd: root, input, external, platform: "node", plugins: [addonFolders, acmeRequestLayer],
    // Else V8 compiles every package at the start, whether it is used or not.
    optimization: { pifeForModuleWrappers: false },
  });
  const name = basename(file, ".cjs");
  const { output } = await build.generate({
     format: "cjs", strict: true, comments: false,
     entryFileNames: `${name}.cjs`, chunkFileNames: `${name}-[name].cjs`,
    sourcemap: hasLineTables && "hidden", sourcemapExcludeSources: true,
    sourcemapPathTransform: (source, map) => relative(root, join(dirname(map), source)),
    codeSplitting: { groups: parts.map((part) => ({ name: `part-${part.split("/").at(-1)}`, test: (id) => id.startsWith(join(root, part, "/")), tags: ["$initial"] })) },
  });
  await build.close();
  const chunks = output.filter(({ type }) => type === "chunk");
  for (const chunk of chunks) {
    const edited = { code: loadLate(chunk.code, modules), map: chunk.map && JSON.parse(chunk.map.toString()) };
    const { code, map } = isCompact ? compact(chunk.fileName, edited) : edited;
    const path = join(dirname(file), chunk.fileName);
    writeFileSync(path, inAscii(code));
    if (map) writeFileSync(`${path}.lines`, encodeLineTable(code, map));
  }
  return chunks
    .flatMap(({ moduleIds }) => moduleIds)
    .flatMap((id) => /.*node_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(id)?.[1] ?? []);
}

/** Writes the daemon, its threads and the packages that it loads late. Returns the names of the packages in them. */
export async function bundleDaemon(lib) {
  const withLines = (input, file, options) => bundle(input, join(lib, file), { ...options, hasLineTables: true });
  const packages = [
    ...(await withLines("src/daemon/main.ts", "shoald.cjs", {
      external: [...Object.keys(seldom), ...unused],
      isCompact: true,
      parts: daemonParts,
      modules: (id) => id in seldom,
    })),
    ...(await withLines("src/features/stacks/backend/stack-planner-thread.ts", "stack-planner-thread.cjs", {
      external: ["yaml"],
      modules: (id) => id in seldom,
    })),
    ...(await withLines("src/daemon/adapters/disk-usage/disk-usage-thread.ts", "disk-usage-thread.cjs")),
    ...(await withLines("src/features/logs/node/scan/log-scan-thread.ts", "log-scan-thread.cjs")),
  ];
  for (const [id, file] of Object.entries(seldom)) packages.push(...(await withLines(id, file, { isCompact: true })));
  return packages;
}

export function copyAddons(lib, architecture) {
  const folder = join(lib, "addons");
  rmSync(folder, { recursive: true, force: true });
  for (const owner of addons) {
    const prebuilds = join(owner, `prebuilds/linux-${architecture}`);
    cpSync(join(root, "node_modules", prebuilds), join(folder, prebuilds), {
      recursive: true,
      filter: (path) => path.endsWith(prebuilds) || path.endsWith(".node"),
    });
  }
}
