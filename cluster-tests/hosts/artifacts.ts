/** The packages and container images that the tests copy to guests. They are built on the host, which is much faster. */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { packTar } from "modern-tar";
import { busyboxRoot } from "../lib/busybox-image.ts";
import { checkout, must } from "../lib/command.ts";
import { packageSettings } from "../lib/release.ts";
import { once, stepMs, storage } from "./guest.ts";

/** The last release before the package included Node.js and maintainer scripts. */
export const previousRelease = "1740eea";

/** PATH without the Node.js that script/setup installed, whose libraries earlier releases do not package. */
export const hostPath: string = (process.env["PATH"] ?? "").replace(
  /[^:]*\.cache\/node-[^:]*:/g,
  "",
);

/** Returns the .deb of this checkout. */
export const currentPackage: () => Promise<string> = once(() => buildPackage(checkout, "current"));

/** Returns the .deb of the previous release. */
export const previousPackage: () => Promise<string> = once(() => earlierPackage(previousRelease));

/** Returns the .deb of an earlier commit, which is built once and cached. */
export async function earlierPackage(commit: string): Promise<string> {
  const file = join(storage, "cache", `shoal-${commit}.deb`);
  if (existsSync(file)) return file;
  const script = '. script/lib.sh; build_earlier "$1" >&2; echo "$earlier"';
  const earlier = await must("bash", ["-c", `cd "$0"; ${script}`, checkout, commit], {
    timeoutMs: 3 * stepMs,
  });
  const env = { PATH: hostPath };
  // The build has used this checkout's Node.js. A release that pins one installs its own now.
  await must(join(earlier, "script/setup"), [], { env, timeoutMs: stepMs });
  await rename(await buildPackage(earlier, commit, env), file);
  return file;
}

async function buildPackage(
  source: string,
  name: string,
  env: Readonly<Record<string, string>> = packageSettings,
): Promise<string> {
  const folder = join(storage, "cache", `package-${name}`);
  await rm(folder, { recursive: true, force: true });
  await must(join(source, "script/package"), [folder], { env, timeoutMs: stepMs });
  return join(folder, (await readdir(folder)).find((file) => file.endsWith(".deb")) ?? "");
}

/** Returns an archive of the image `app`, which contains PostgreSQL with an initialized database, socat and BusyBox. */
export const appImage: () => Promise<string> = once(async () => {
  const script = join(checkout, "cluster-tests/hosts/app-root.sh");
  const archive = join(storage, "cache", `app-${sha256(await readFile(script)).slice(0, 12)}.tar`);
  if (existsSync(archive)) return archive;
  const layer = `${archive}.layer`;
  await mkdir(join(storage, "cache"), { recursive: true });
  await must("bash", [script, layer], { timeoutMs: stepMs });
  await writeFile(`${archive}.new`, await dockerArchive("app:latest", [await readFile(layer)]));
  await rename(`${archive}.new`, archive);
  await rm(layer);
  return archive;
});

/** Returns an archive of a BusyBox image with `count` layers. Each layer after the first adds one file to /layers. */
export async function layeredImage(tag: string, count: number): Promise<string> {
  const layers = [await busyboxRoot()];
  while (layers.length < count) layers.push(await tarOf({ [`layers/${layers.length}`]: "" }));
  const archive = join(storage, "cache", `${tag.replace(":", "-")}.tar`);
  await writeFile(archive, await dockerArchive(tag, layers));
  return archive;
}

async function dockerArchive(tag: string, layers: readonly Uint8Array[]): Promise<Uint8Array> {
  const config = JSON.stringify({
    architecture: "amd64",
    os: "linux",
    config: { Env: ["PATH=/usr/lib/postgresql/15/bin:/usr/bin:/bin"], Cmd: ["sh"] },
    rootfs: { type: "layers", diff_ids: layers.map((layer) => `sha256:${sha256(layer)}`) },
  });
  const files = Object.fromEntries(layers.map((layer) => [`${sha256(layer)}.tar`, layer]));
  const manifest = [{ Config: "config.json", RepoTags: [tag], Layers: Object.keys(files) }];
  return await tarOf({
    ...files,
    "config.json": config,
    "manifest.json": JSON.stringify(manifest),
  });
}

async function tarOf(files: Readonly<Record<string, Uint8Array | string>>): Promise<Uint8Array> {
  return await packTar(
    Object.entries(files).map(([name, body]) => ({
      header: { name, size: Buffer.byteLength(body), type: "file" as const, mtime: new Date(0) },
      body,
    })),
  );
}

export function sha256(data: Uint8Array | string): string {
  return createHash("sha256").update(data).digest("hex");
}
