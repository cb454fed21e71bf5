// Contents of the packages, made in dist/package or in the folder that is given: the bundled programs, native addons, manual pages, completion and units.
import { chmodSync, cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join, resolve } from "node:path";
import { rolldown } from "rolldown";
import { programHelp, shoalHelp, writeCompletion, writeManual } from "./help.mjs";

const root = join(import.meta.dirname, "..");
const target = resolve(process.argv[2] ?? join(root, "dist/package"));
/** The architecture of the package, named as in `process.arch`. For another one than the host's, SHOAL_CORE must name its core. */
const arch = process.argv[3] ?? process.arch;
const hostCore = join(root, "native/target/release/shoal-core");
const { name, version, description, license, engines, os } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

/** Packages that load a prebuilt addon from their own folder. msgpackr is bundled without its optional addon. */
const addons = ["classic-level"];
/** In the bundle all of them have one folder, the bundle's own: each looks in one below it instead. */
const addonFolders = {
  name: "addon-folders",
  transform: {
    filter: { id: /node_modules\/classic-level\/binding\.js$/ },
    handler: (code, id) => {
      const [, owner] = /node_modules\/([^/]+)\//.exec(id);
      return code.replace("__dirname", `require("node:path").join(__dirname, "addons/${owner}")`);
    },
  },
};

/** The issuer sends the requests of acme-client itself, so that axios is left out. Its copy of the X.509 library is the daemon's. */
const acmeRequestLayer = {
  name: "acme-request-layer",
  transform: {
    filter: { id: /node_modules\/acme-client\/src\// },
    handler: (code) => code.replace("require('./axios')", "null").replace("require('@peculiar/x509')", "require('./x509.cjs')"),
  },
  resolveId: { filter: { id: /^\.\/x509\.cjs$/ }, handler: (id) => ({ id, external: true }) },
};

/** Packages that the daemon needs only when it pulls an image, makes a certificate or looks for GPUs: files of their own. */
const seldom = { undici: "undici.cjs", "@peculiar/x509": "x509.cjs", yaml: "yaml.cjs" };
/** Packages that Fastify requires for tests and for schemas of routes, which there are none of: left out. */
const unused = ["light-my-request", "@fastify/ajv-compiler", "@fastify/fast-json-stringify-compiler"];
const loadedLate = "const loadedLate = (id) => new Proxy({}, { get: (_, name) => require(id)[name] });\n";

/** Has the modules that match loaded at their first use, not at the start. Commander asks for child_process in a wrapper of its own. */
function loadLate(code, modules) {
  const imports =
    /^(?:let (\w+) = require\("([^"]+)"\);\n(?:\1 = (?:\w+\.)?__toESM\(\1, 1\);\n)?|\tconst (childProcess) = require\("(node:child_process)"\);\n)/gm;
  const edited = code.replace(imports, (line, name, from, innerName, innerFrom) => {
    const [variable, id] = [name ?? innerName, from ?? innerFrom];
    return modules(id) ? `const ${variable} = loadedLate("${id in seldom ? `./${seldom[id]}` : id}");\n` : line;
  });
  return edited.replace('"use strict";\n', (line) => line + loadedLate);
}

/** V8 keeps a file of ASCII alone in half the memory, and compiles it faster. */
function inAscii(code) {
  return code.replace(/[^\0-\x7f]/g, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/**
 * CommonJS, because Node starts it faster. What the program imports while it runs becomes a file beside `file`. Answers
 * the names of the packages that are in it.
 */
async function bundle(input, file, { external = [], modules = () => false } = {}) {
  const build = await rolldown({
     cwd: root, input, external, platform: "node", plugins: [addonFolders, acmeRequestLayer],
    // Else V8 compiles every package at the start, whether it is used or not.
    optimization: { pifeForModuleWrappers: false },
  });
  const name = basename(file, ".cjs");
  const { output } = await build.generate({
     format: "cjs", strict: true, comments: false,
     entryFileNames: `${name}.cjs`, chunkFileNames: `${name}-[name].cjs`,
  });
  await build.close();
  for (const chunk of output) {
    writeFileSync(join(dirname(file), chunk.fileName), inAscii(loadLate(chunk.code, modules)));
  }
  return output
    .flatMap(({ moduleIds }) => moduleIds)
    .flatMap((id) => /.*node_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(id)?.[1] ?? []);
}

/** The dashboard's page, as `main.js` and the modules that it loads on demand. */
async function bundlePage(input, dir) {
  const build = await rolldown({ cwd: root, input, platform: "browser" });
  const { output } = await build.write({ dir, chunkFileNames: "[name].js", format: "esm", minify: true });
  await build.close();
  return output
    .flatMap(({ moduleIds }) => moduleIds)
    .flatMap((id) => /.*node_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(id)?.[1] ?? []);
}

function describePackages(names) {
  return [...new Set(names)].sort().map((name) => {
    const { version, license } = JSON.parse(readFileSync(join(root, "node_modules", name, "package.json"), "utf8"));
    return { name, version, license };
  });
}

function licenses(components) {
  const texts = components.map(({ name: one, version: its, license: kind }) => {
    const folder = join(root, "node_modules", one);
    const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
    return `${one} ${its} (${kind})\n\n${file === undefined ? "" : readFileSync(join(folder, file), "utf8")}`;
  });
  return texts.join(`\n${"-".repeat(80)}\n`);
}

function copyAddons(architecture) {
  const folder = join(target, "lib/addons");
  rmSync(folder, { recursive: true, force: true });
  for (const owner of addons) {
    const prebuilds = join(owner, `prebuilds/linux-${architecture}`);
    cpSync(join(root, "node_modules", prebuilds), join(folder, prebuilds), {
      recursive: true,
      filter: (path) => path.endsWith(prebuilds) || path.endsWith(".node"),
    });
  }
}

rmSync(target, { recursive: true, force: true });
const [bin, lib, share] = ["bin", "lib", "share"].map((folder) => join(target, folder));
for (const folder of [bin, lib, share]) mkdirSync(folder, { recursive: true });

cpSync(join(import.meta.dirname, "bin"), bin, { recursive: true });
cpSync(process.env.SHOAL_CORE || hostCore, join(bin, "shoal-core"));
for (const program of readdirSync(bin)) chmodSync(join(bin, program), 0o755);
for (const file of ["node-version.cjs", "compile-cache.cjs"]) cpSync(join(import.meta.dirname, file), join(lib, file));
// The daemon runs below to print its help, so it gets the host's addons first.
copyAddons(process.arch);
const manifest = {
   name, version, description, license, engines, os, cpu: [arch],
  type: "commonjs",
  // `shoal swarm create` installs the packages of this address by default.
  releaseUrl: process.env.SHOAL_RELEASE_URL || undefined,
  bin: Object.fromEntries(readdirSync(bin).map((program) => [program, `bin/${program}`])),
  directories: { man: "share/man" },
};
writeFileSync(join(target, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);

const packages = [
  // Of Node's own modules the command needs few at a time, and those for TLS take as long to load as the command itself.
  ...(await bundle("src/cli/main.ts", join(lib, "shoal.cjs"), { modules: (id) => id.startsWith("node:") })),
  ...(await bundle("src/daemon/main.ts", join(lib, "shoald.cjs"), {
    external: [...Object.keys(seldom), ...unused],
    modules: (id) => id in seldom,
  })),
  ...(await bundle("src/stacks/backend/stack-planner-thread.ts", join(lib, "stack-planner-thread.cjs"), {
    external: ["yaml"],
    modules: (id) => id in seldom,
  })),
  ...(await bundle("src/daemon/adapters/disk-usage/disk-usage-thread.ts", join(lib, "disk-usage-thread.cjs"))),
  ...(await bundle("src/logs/node/scan/log-scan-thread.ts", join(lib, "log-scan-thread.cjs"))),
];
for (const [id, file] of Object.entries(seldom)) packages.push(...(await bundle(id, join(lib, file))));
const page = join(share, "dashboard");
cpSync(join(root, "src/dashboard/page"), page, { recursive: true, filter: (path) => !path.endsWith(".ts") });
packages.push(...(await bundlePage("src/dashboard/page/main.ts", page)));
cpSync(join(root, "node_modules/@xterm/xterm/css/xterm.css"), join(page, "xterm.css"));
const components = describePackages(packages);
writeFileSync(join(target, "LICENSES-npm"), licenses(components));
writeFileSync(join(target, "components.json"), `${JSON.stringify(components, null, 2)}\n`);
for (const file of ["LICENSE", "README.md"]) cpSync(join(root, file), join(target, file));

const helper = join(target, "help/help.cjs");
mkdirSync(dirname(helper));
await bundle("src/cli/program.ts", helper);
const { runShoal } = createRequire(import.meta.url)(helper);
const pages = await shoalHelp(runShoal);
const daemon = programHelp(join(bin, "shoald"));
copyAddons(arch);
for (const page of pages) writeManual(share, 1, version, page);
const core = programHelp(arch === process.arch ? join(bin, "shoal-core") : hostCore);
for (const page of [daemon, core]) writeManual(share, 8, version, page);
await writeCompletion(share, runShoal, daemon);
rmSync(dirname(helper), { recursive: true });
cpSync(join(import.meta.dirname, "prometheus"), join(share, "prometheus"), { recursive: true });
mkdirSync(join(share, "systemd"));
for (const unit of ["shoal.service", "shoal.socket", "shoal-containers.service"]) {
  // The location of the programs depends on npm's prefix, so this copy of the unit searches PATH.
  const text = readFileSync(join(import.meta.dirname, unit), "utf8");
  writeFileSync(join(share, "systemd", unit), text.replaceAll("/usr/bin/shoald", "/usr/bin/env shoald"));
}
