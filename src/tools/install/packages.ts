/** Finds the package for a server: a file, one in a directory, or one of a published release. */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { execute } from "../../io/programs/execute.ts";
import { failure } from "../../lib/errors.ts";
import type { PackageKind } from "./plan.ts";

const downloadTimeoutMs = 1_800_000;
const rpmArchitectures = { amd64: "x86_64", arm64: "aarch64" } as const;

export interface PackageSource {
  /** Returns the path of a local file. */
  find(kind: PackageKind): Promise<string>;
  /** Returns the repository from which the servers get upgrades, or null if there is none. */
  repository(): Promise<{ readonly url: string; readonly keyFile: string } | null>;
}

/** Downloads go to `workDirectory`, each once. */
export function openPackageSource(
  from: string,
  workDirectory: string,
  report: (line: string) => void,
): PackageSource {
  if (!/^https?:\/\//.test(from)) return openLocalSource(resolve(from));
  if (!/^[\w.~:/@%+[\]-]+$/.test(from)) {
    throw failure("invalid", `invalid --from ${JSON.stringify(from)}: use https://HOST/PATH`);
  }
  const url = from.replace(/\/+$/, "");
  const downloads = new Map<string, Promise<string>>();
  const get = (name: string): Promise<string> => {
    if (!downloads.has(name)) {
      if (/\.(deb|rpm)$/.test(name)) report(`Downloading ${url}/${name}`);
      downloads.set(name, download(`${url}/${name}`, join(workDirectory, name)));
    }
    return downloads.get(name) as Promise<string>;
  };
  const getVerified = async (choose: (names: readonly string[]) => string): Promise<string> => {
    const lines = readFileSync(await get("SHA256SUMS"), "utf8").matchAll(
      /^(\w{64}) [ *](\w[\w.~+-]*)$/gm,
    );
    const checksums = new Map([...lines].map(([, checksum, name = ""]) => [name, checksum]));
    const name = choose([...checksums.keys()]);
    const file = await get(name);
    if (createHash("sha256").update(readFileSync(file)).digest("hex") === checksums.get(name)) {
      return file;
    }
    throw failure(
      "invalid",
      `${url}/${name} does not match its checksum in SHA256SUMS. If a release is being published, try again later.`,
    );
  };
  return {
    find: (kind) => getVerified((names) => choosePackage(names, kind, url)),
    repository: async () => ({ url, keyFile: await getVerified(() => "shoal.asc") }),
  };
}

function openLocalSource(path: string): PackageSource {
  if (!existsSync(path)) {
    throw failure(
      "invalid",
      `--from ${path}: no such file or directory. Name a package, a directory of packages, or the URL of a release.`,
    );
  }
  return {
    async find(kind) {
      if (statSync(path).isDirectory()) {
        return join(path, choosePackage(readdirSync(path), kind, path));
      }
      // A renamed file does not tell its architecture. The check on the server finds a wrong one.
      const isRenamed =
        path.endsWith(`.${kind.format}`) && !/(a[mr]+d?64|x86_64|aarch64)\.\w+$/.test(path);
      if (!isRenamed) choosePackage([basename(path)], kind, path);
      return path;
    },
    repository: async () => null,
  };
}

/** Returns the newest package of a kind. A version such as 0.3.0~dev comes before 0.3.0. */
export function choosePackage(names: readonly string[], kind: PackageKind, where: string): string {
  const { format, architecture } = kind;
  const ending =
    format === "deb" ? `_${architecture}.deb` : `.${rpmArchitectures[architecture]}.rpm`;
  const order = (name: string) =>
    name.replace(/(\d+\.\d+\.\d+)(~?)/, (_, numbers, tilde) => `${numbers}.${tilde ? 0 : 1}.`);
  const newest = names
    .filter((name) => /^shoal[_-]\d/.test(name) && name.endsWith(ending))
    .toSorted((a, b) => order(a).localeCompare(order(b), "en", { numeric: true }))
    .at(-1);
  if (newest !== undefined) return newest;
  throw failure(
    "not-found",
    `It needs a package named shoal*${ending}, which ${where} does not have. Name a release or a directory that has one with --from.`,
  );
}

/** curl uses the computer's proxies and certificate authorities. */
async function download(url: string, file: string): Promise<string> {
  const flags = ["--fail", "--silent", "--show-error", "--location", "--globoff"];
  const limits = ["--proto-redir", "=https", "--connect-timeout", "30", "--speed-time", "60"];
  const { problem } = await execute("curl", [...flags, ...limits, "--output", file, url], {
    timeoutMs: downloadTimeoutMs,
    usesTerminal: true,
  });
  if (problem === null) return file;
  throw failure("unavailable", `Downloading ${url} with curl failed: ${problem}. Check --from.`);
}
