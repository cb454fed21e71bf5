// bill-of-materials.mjs RUNTIME.json NPM.json RUST_TARGET prints what the packages contain, as a CycloneDX document.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

const root = join(import.meta.dirname, "..");
const readJson = (path) => JSON.parse(readFileSync(path, "utf8"));
const [runtime, npm] = process.argv.slice(2, 4).map(readJson);

/** Lists the crates that are linked into the core, without those that only build or test it. */
function listCrates(target) {
  const flags = ["--locked", "-p", "shoal-core", "--target", target, "--edges", "normal,no-proc-macro", "--prefix", "none", "--format", "{p}|{l}"];
  const lines = execFileSync("cargo", ["tree", ...flags], { cwd: join(root, "native"), encoding: "utf8" }).replaceAll(" (*)", "");
  return [...new Set(lines.split("\n"))].flatMap((line) => {
    // Shoal's own crates have a path after their version, and do not match.
    const [, name, version, license] = /^(\S+) v(\S+)\|(.*)$/.exec(line) ?? [];
    return name === undefined ? [] : { name, version, license: license.replaceAll("/", " OR ") };
  });
}

const toComponent = (kind, type) => ({ name, version, license }) => ({
  type,
  name,
  version,
  purl: `pkg:${kind}/${name.replace("@", "%40")}@${encodeURIComponent(version)}`,
  ...(license && { licenses: [{ expression: license }] }),
});

const document = {
  bomFormat: "CycloneDX",
  specVersion: "1.5",
  version: 1,
  metadata: { component: toComponent("generic", "application")(readJson(join(root, "package.json"))) },
  components: [
    ...runtime.slice(0, 1).map(toComponent("generic", "platform")),
    ...runtime.slice(1).map(toComponent("conda", "library")),
    ...npm.map(toComponent("npm", "library")),
    ...listCrates(process.argv[4]).map(toComponent("cargo", "library")),
  ],
};
console.log(JSON.stringify(document, null, 2));
