/** Describes the result of a build as lines that are equal if two images are. */
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { gunzipSync } from "node:zlib";
import { readTar, type TarEntry } from "../../src/io/tar/tar-reader.ts";

/** The error of a build, or the settings and files in which its image differs from busybox. */
export type BuildResult = { readonly error: string } | { readonly lines: readonly string[] };

export interface ImageDescription {
  readonly settings: readonly string[];
  readonly files: ReadonlyMap<string, string>;
}

/** A later time is that of the build, and is not compared. */
const fixedTimeMsMax = Date.UTC(2020, 0);
/** A longer content is described by its digest. */
const shownBytesMax = 600;
const settingNames = [
  ...["Cmd", "Entrypoint", "Env", "ExposedPorts", "Healthcheck", "Labels", "OnBuild", "Shell"],
  ...["StopSignal", "User", "Volumes", "WorkingDir"],
];

/** Reads the output of `docker save`, and applies the layers as a runtime would. */
export async function describeImage(saved: Buffer): Promise<ImageDescription> {
  const blobs = new Map<string, Buffer>();
  for await (const [entry, content] of readEntries(saved)) blobs.set(entry.path, content);
  const readJson = (path: string) => JSON.parse(String(blobs.get(path)));
  const [{ Config, Layers }] = readJson("manifest.json");
  const { author, architecture, config = {} } = readJson(Config);
  const values = settingNames.map((name) => [name, config[name]] as const);
  const settings = [["Author", author], ["Architecture", architecture], ...values]
    .map(([name, value]) => `${name}: ${formatSetting(value)}`)
    .filter((line) => !line.endsWith(": "));
  const files = new Map<string, Inode>();
  for (const layer of Layers ?? []) await applyLayer(files, blobs.get(layer) ?? Buffer.alloc(0));
  const names = Map.groupBy([...files.keys()].sort(), (path) => files.get(path));
  const describe = (inode: Inode) => {
    const paths = names.get(inode) ?? [];
    return paths.length > 1 ? `${inode.text} linked: ${paths.join(" ")}` : inode.text;
  };
  return { settings, files: new Map([...files].map(([path, inode]) => [path, describe(inode)])) };
}

export function listChanges(image: ImageDescription, base: ImageDescription): readonly string[] {
  const hasBase = image.files.has("/bin/busybox");
  const changed = [...image.files]
    .filter(([path, text]) => !hasBase || base.files.get(path) !== text)
    .map(([path, text]) => `${path} ${text}`);
  const removed = hasBase ? [...base.files.keys()].filter((path) => !image.files.has(path)) : [];
  return [...image.settings, ...[...changed, ...removed.map((path) => `${path} removed`)].sort()];
}

/** Hard links share one object. */
interface Inode {
  readonly text: string;
}

async function applyLayer(files: Map<string, Inode>, layer: Buffer): Promise<void> {
  const added = new Set<string>();
  const removeBelow = (directory: string) => {
    for (const path of files.keys())
      if (path.startsWith(`${directory}/`) && !added.has(path)) files.delete(path);
  };
  for await (const [entry, content] of readEntries(layer)) {
    const path = toAbsolute(entry.path);
    const [, directory = "", hidden] = /^(.*)\/\.wh\.([^/]+)$/s.exec(path) ?? [];
    if (hidden === ".wh..opq") removeBelow(directory);
    else if (hidden !== undefined) {
      files.delete(`${directory}/${hidden}`);
      removeBelow(`${directory}/${hidden}`);
    } else if (path !== "/") {
      if (entry.kind !== "5" && files.get(path)?.text.startsWith("directory")) removeBelow(path);
      const linked = entry.kind === "1" ? files.get(toAbsolute(entry.linkTarget)) : undefined;
      files.set(path, linked ?? { text: describeEntry(entry, content) });
      added.add(path);
    }
  }
}

function describeEntry(entry: TarEntry, content: Buffer): string {
  const { kind, mode, uid, gid, modifiedMs, linkTarget, records } = entry;
  const attributes = [...records]
    .filter(([name]) => name.startsWith("SCHILY.xattr."))
    .map(([name, value]) => ` ${name.slice("SCHILY.xattr.".length)}=${JSON.stringify(value)}`);
  const access = `${(mode & 0o7777).toString(8)} ${uid}:${gid}${attributes.sort().join("")}`;
  if (kind === "5") return `directory ${access}`;
  if (kind === "2") return `link ${uid}:${gid} -> ${linkTarget}`;
  const time = modifiedMs < fixedTimeMsMax ? ` @${Math.floor(modifiedMs / 1_000)}` : "";
  const isText = content.byteLength <= shownBytesMax && !content.includes(0);
  const digest = () => createHash("sha256").update(content).digest("hex").slice(0, 16);
  const type = kind === "0" ? "file" : `type-${kind}`;
  return `${type} ${access}${time} ${isText ? JSON.stringify(String(content)) : digest()}`;
}

async function* readEntries(archive: Buffer): AsyncGenerator<readonly [TarEntry, Buffer]> {
  const bytes = archive[0] === 0x1f && archive[1] === 0x8b ? gunzipSync(archive) : archive;
  for await (const entry of readTar(Readable.from([bytes])))
    yield [entry, await buffer(entry.body)];
}

function toAbsolute(path: string): string {
  const names = path.split("/").filter((name) => name !== "" && name !== ".");
  return `/${names.join("/")}`;
}

/** A missing value, an empty list and an empty object are equivalent. */
function formatSetting(value: unknown): string {
  if (value === undefined || value === null) return "";
  if (typeof value !== "object") return String(value);
  const entries = Object.entries(value).filter(([, item]) => item !== 0);
  if (entries.length === 0) return "";
  return JSON.stringify(Array.isArray(value) ? value : Object.fromEntries(entries.sort()));
}
