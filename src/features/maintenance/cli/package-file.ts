/** Reads the name, version and architecture from a .deb or an .rpm. A release needs no tool for that. */
import { statSync } from "node:fs";
import { resolve } from "node:path";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { gunzipSync } from "node:zlib";
import { readUserFile } from "../../../cli/user-file.ts";
import { execute } from "../../../io/programs/execute.ts";
import { readTar } from "../../../io/tar/tar-reader.ts";
import { abbreviate } from "../../../lib/abbreviate.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { isVersion } from "../model/version.ts";

/** @limit Upgrades and reboots: Package of an upgrade, in bytes. */
export const packageBytesMax: number = 512 * 1024 * 1024;
const controlBytesMax = 1024 * 1024;

export interface PackageFile {
  readonly format: "deb" | "rpm";
  readonly version: string;
  /** `amd64` or `arm64`. */
  readonly architecture: string;
  readonly content: Buffer;
}

interface Fields {
  readonly name: string;
  readonly version: string;
  readonly architecture: string;
}

/** Returns Docker's name for an architecture of the kernel or of rpm. */
export function normalizeArchitecture(name: string): string {
  return name === "x86_64" ? "amd64" : name === "aarch64" ? "arm64" : name;
}

/** Throws unless the files are packages of Shoal with one version, and no two are for the same nodes. */
export async function readPackages(paths: readonly string[]): Promise<readonly PackageFile[]> {
  const packages: PackageFile[] = [];
  for (const path of paths) {
    const file = await readPackage(path);
    const { version, format, architecture } = file;
    const [first = file] = packages;
    if (first.version !== version) {
      throw refuse(path, `it has version ${version}, but ${paths[0]} has ${first.version}`);
    }
    if (packages.some((other) => other.format === format && other.architecture === architecture)) {
      throw refuse(path, `another --package is already the .${format} for ${architecture}`);
    }
    packages.push(file);
  }
  return packages;
}

async function readPackage(path: string): Promise<PackageFile> {
  const status = statSync(path, { throwIfNoEntry: false });
  if (status !== undefined && (!status.isFile() || status.size > packageBytesMax)) {
    throw refuse(path, `expected a regular file of at most ${packageBytesMax / 1024 ** 2} MiB`);
  }
  const content = readUserFile(path);
  const isDeb = content.toString("latin1", 0, 8) === "!<arch>\n";
  if (!isDeb && content.toString("hex", 0, 4) !== "edabeedb") {
    throw refuse(path, "it is neither a .deb nor an .rpm");
  }
  const fields = await (isDeb ? readDeb(path, content) : readRpm(content)).catch(
    (error: unknown) => {
      throw refuse(path, `it is damaged or is not a package of Shoal: ${errorMessage(error)}`);
    },
  );
  // dpkg and rpm write 0.3.0-dev as 0.3.0~dev.
  const version = fields.version.replace("~", "-");
  const architecture = normalizeArchitecture(fields.architecture);
  if (fields.name !== "shoal" || !isVersion(version) || !/^(amd|arm)64$/.test(architecture)) {
    const found = abbreviate(`${fields.name} ${fields.version} for ${fields.architecture}`, 100);
    throw refuse(path, `it contains ${found}, and not a release of Shoal`);
  }
  return { format: isDeb ? "deb" : "rpm", version, architecture, content };
}

/** A .deb is an ar archive whose members have headers of 60 bytes. See deb(5). */
async function readDeb(path: string, content: Buffer): Promise<Fields> {
  const members = new Map<string, Buffer>();
  for (let offset = 8; offset < content.length && members.size < 3;) {
    const header = content.toString("latin1", offset, offset + 60);
    const size = Number(/^\d+/.exec(header.slice(48, 58))?.[0]);
    const end = offset + 60 + size;
    if (!(end <= content.length)) throw new Error("the file is cut off");
    members.set(header.slice(0, 16).replace(/\/? *$/, ""), content.subarray(offset + 60, end));
    offset = end + (size % 2);
  }
  if (members.size < 3) throw new Error("it has no control archive or no data");
  const compressed = members.get("control.tar.gz");
  const control = await (compressed === undefined ? runDpkgDeb(path) : readControl(compressed));
  const field = (name: string) => new RegExp(`^${name}: *(\\S+)`, "m").exec(control)?.[1] ?? "";
  return { name: field("Package"), version: field("Version"), architecture: field("Architecture") };
}

async function readControl(compressed: Buffer): Promise<string> {
  const archive = gunzipSync(compressed, { maxOutputLength: controlBytesMax });
  for await (const { path, body } of readTar(Readable.from([archive]))) {
    if (path === "./control" || path === "control") return await text(body);
  }
  throw new Error("it has no control file");
}

/** Releases use gzip, but a package that was built again has dpkg-deb's default, xz or zstd. */
async function runDpkgDeb(path: string): Promise<string> {
  const { stdout, problem } = await execute("dpkg-deb", ["--field", resolve(path)], {
    timeoutMs: 30_000,
  });
  if (problem === null) return stdout;
  throw new Error(`it is not compressed with gzip, and dpkg-deb cannot read it: ${problem}`);
}

/** An .rpm has a lead of 96 bytes, a signature header that is padded to 8 bytes, and the main header. */
async function readRpm(content: Buffer): Promise<Fields> {
  const locate = (start: number) => {
    const data = start + 16 + 16 * content.readUInt32BE(start + 8);
    return { data, end: data + content.readUInt32BE(start + 12) };
  };
  const start = Math.ceil(locate(96).end / 8) * 8;
  const { data, end } = locate(start);
  if (end > content.length) throw new Error("the file is cut off");
  const field = (tag: number): string => {
    for (let entry = start + 16; entry < data; entry += 16) {
      if (content.readUInt32BE(entry) !== tag) continue;
      const value = data + content.readUInt32BE(entry + 8);
      return content.toString("utf8", value, Math.min(end, value + 256)).split("\0")[0] ?? "";
    }
    return "";
  };
  return { name: field(1000), version: field(1001), architecture: field(1022) };
}

function refuse(path: string, reason: string): Error {
  return failure("invalid", `invalid package ${path}: ${reason}`);
}
