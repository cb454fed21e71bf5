// node-runtime.mjs NODE TREE copies a Node.js binary into the file tree of the packages, with its licenses and with the libraries that
// belong to its own prefix, as in conda-forge's build. It prints these components as JSON, Node.js first.
import { execFileSync } from "node:child_process";
import { chmodSync, copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, realpathSync, statSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";

const [node, tree] = [realpathSync(process.argv[2]), process.argv[3]];
const prefix = dirname(dirname(node));
const pinned = readFileSync(join(import.meta.dirname, "../.node-version"), "utf8").trim();

function refuse(message) {
  console.error(`shoal: ${message}`);
  process.exit(1);
}

const records = join(prefix, "conda-meta");
const condaPackages = (existsSync(records) ? readdirSync(records) : [])
  .filter((name) => name.endsWith(".json"))
  .map((name) => JSON.parse(readFileSync(join(records, name), "utf8")));
const findOwner = (path) => condaPackages.find(({ files }) => files.includes(path));

/** The binary may be for another architecture, so it is not run. Official binaries contain the name of their source archive. */
function readVersion() {
  return findOwner("bin/node")?.version ?? /node-v(\d+\.\d+\.\d+)/.exec(readFileSync(node, "latin1"))?.[1] ?? "unknown";
}

function checkVersion(version) {
  const isPinned = version.split(".")[0] === pinned.split(".")[0] && version.localeCompare(pinned, "en", { numeric: true }) >= 0;
  if (isPinned || process.env.SHOAL_ANY_NODE === "1") return;
  refuse(
    `the packages contain Node.js ${pinned} or a later release of that line, but the version of ${node} is ${version}. ` +
      "Set SHOAL_NODE to bin/node of the official archive, or install micromamba and run script/setup. " +
      "For a package that is only tested, set SHOAL_ANY_NODE=1.",
  );
}

/** Adds the paths, relative to the prefix, of the libraries that a file needs from conda's packages. */
function findLibraries(file, found = new Set()) {
  if (condaPackages.length === 0) return found;
  const dynamic = execFileSync("readelf", ["--dynamic", file], { encoding: "utf8" });
  for (const [, name] of dynamic.matchAll(/\(NEEDED\).*\[(.*)\]/g)) {
    const path = `lib/${name}`;
    if (found.has(path) || findOwner(path) === undefined) continue;
    findLibraries(join(prefix, path), found.add(path));
  }
  return found;
}

function readLicenses({ extracted_package_dir: directory, files, license }) {
  const extracted = join(directory, "info/licenses");
  const paths = [
    ...(existsSync(extracted) ? readdirSync(extracted).map((name) => join(extracted, name)) : []),
    ...files.filter((path) => path.startsWith("share/licenses/")).map((path) => join(prefix, path)),
  ].filter((path) => statSync(path).isFile());
  // SQLite is in the public domain.
  if (paths.length === 0 && license !== "blessing") refuse(`the license in ${directory} is gone: remove ${dirname(prefix)} and run script/setup`);
  return paths.map((path) => readFileSync(path, "utf8")).join("\n");
}

function readOfficialLicense() {
  const places = ["share/doc/node/LICENSE", "share/doc/nodejs/LICENSE", "share/doc/nodejs/copyright", "LICENSE"];
  const file = process.env.SHOAL_NODE_LICENSE || places.map((path) => join(prefix, path)).find(existsSync);
  if (!file && process.env.SHOAL_ANY_NODE === "1") return "This package lacks the license of Node.js, and must not be distributed.\n";
  if (!file || !existsSync(file)) refuse(`the packages must include the license of ${node}, which was not found: set SHOAL_NODE_LICENSE to that file`);
  return readFileSync(file, "utf8");
}

const version = readVersion();
checkVersion(version);
const libraries = [...findLibraries(node)];
const owners = [...new Set(["bin/node", ...libraries].flatMap((path) => findOwner(path) ?? []))];
const licenses = owners.map((owner) => `${owner.name} ${owner.version} (${owner.license})\n\n${readLicenses(owner)}`);

const [home, documents] = [join(tree, "usr/lib/shoal"), join(tree, "usr/share/doc/shoal")];
for (const directory of [join(home, "bin"), join(home, "lib"), documents]) mkdirSync(directory, { recursive: true });
writeFileSync(join(documents, "LICENSE-node"), licenses.join(`\n${"-".repeat(80)}\n`) || readOfficialLicense());
copyFileSync(node, join(home, "bin/node"));
chmodSync(join(home, "bin/node"), 0o755);
for (const path of libraries) {
  const copy = join(home, path);
  copyFileSync(join(prefix, path), copy);
  chmodSync(copy, 0o644);
  // On a server, another user could create that directory, and the daemon would load code from it.
  if (readFileSync(copy).includes(prefix)) {
    refuse(`${basename(path)} reads its configuration from ${prefix}: create that environment with --relocate-prefix /usr/lib/shoal, as script/setup does`);
  }
  if (/libstdc\+\+|libgcc/.test(path)) execFileSync("strip", ["--strip-debug", copy]);
}
const others = owners.slice(1).map(({ name, version, license }) => ({ name, version, license }));
console.log(JSON.stringify([{ name: "node", version, license: "MIT" }, ...others]));
