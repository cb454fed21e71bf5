// Contents of the packages, made in dist/package or in the folder that is given: the bundled programs, native addons, manual pages, completion and units.
import { chmodSync, cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import { rolldown } from "rolldown";
import { bundle, bundleDaemon, copyAddons } from "./bundle.mjs";
import { programHelp, shoalHelp, writeCompletion, writeManual } from "./help.mjs";

const root = join(import.meta.dirname, "..");
const target = resolve(process.argv[2] ?? join(root, "dist/package"));
/** The architecture of the package, named as in `process.arch`. For another one than the host's, SHOAL_CORE must name its core. */
const arch = process.argv[3] ?? process.arch;
const hostCore = join(root, "native/target/release/shoal-core");
const { name, version, description, license, engines, os } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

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

rmSync(target, { recursive: true, force: true });
const [bin, lib, share] = ["bin", "lib", "share"].map((folder) => join(target, folder));
for (const folder of [bin, lib, share]) mkdirSync(folder, { recursive: true });

cpSync(join(import.meta.dirname, "bin"), bin, { recursive: true });
cpSync(process.env.SHOAL_CORE || hostCore, join(bin, "shoal-core"));
for (const program of readdirSync(bin)) chmodSync(join(bin, program), 0o755);
for (const file of ["node-version.cjs", "compile-cache.cjs"]) cpSync(join(import.meta.dirname, file), join(lib, file));
// The daemon runs below to print its help, so it gets the host's addons first.
copyAddons(lib, process.arch);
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
  ...(await bundleDaemon(lib)),
];
const page = join(share, "dashboard");
cpSync(join(root, "src/dashboard/page"), page, { recursive: true, filter: (path) => !path.endsWith(".ts") });
packages.push(...(await bundlePage("src/dashboard/page/main.ts", page)));
cpSync(join(root, "node_modules/@xterm/xterm/css/xterm.css"), join(page, "xterm.css"));
cpSync(join(root, "node_modules/uplot/dist/uPlot.min.css"), join(page, "uPlot.min.css"));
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
copyAddons(lib, arch);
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
