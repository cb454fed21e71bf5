/** Wraps packages in an image, which the nodes then fetch from the manager by its digest. */
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { packTar } from "modern-tar";
import type { Cli } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import { ignoreStatus, limitRequest, pause } from "../../../cli/polling.ts";
import { failure } from "../../../lib/errors.ts";
import { containerScript, hostScript } from "./job-scripts.ts";
import type { PackageFile } from "./package-file.ts";

const repository = "shoal-upgrade";
const imageLabel = "com.shoal.upgrade";
const uploadMsMax = 30 * 60_000;
const containerRemovalMsMax = 15_000;
const mtime = new Date(0);

interface ImageJson {
  readonly Id: string;
  readonly RepoTags?: readonly string[] | null;
}

/** Loads the packages of one architecture on the manager, and returns the image's name with its digest. */
export async function loadPackageImage(
  cli: Cli,
  packages: readonly PackageFile[],
): Promise<string> {
  const { archive, reference } = await buildImage(packages);
  const response = await cli.engine().stream("POST", "/images/load", {
    stream: Readable.from([archive]),
    headers: { "content-type": "application/x-tar" },
    signal: AbortSignal.any([cli.signal, AbortSignal.timeout(uploadMsMax)]),
  });
  for (const line of (await text(response)).split("\n").filter((one) => one.trim() !== "")) {
    const { error } = JSON.parse(line) as { readonly error?: string };
    if (error !== undefined)
      throw failure("internal", `sending the package to the manager: ${error}`);
  }
  return reference;
}

/** Removes the images from the manager. The other nodes collect their copies as garbage. */
export async function removePackageImages(cli: Cli): Promise<void> {
  const query = { filters: filterQuery({ label: { [imageLabel]: true } }) };
  const images = await cli
    .engine()
    .json<readonly ImageJson[]>("GET", "/images/json", { query, signal: limitRequest(cli) });
  for (const { Id, RepoTags } of images) {
    if (RepoTags?.some((tag) => !tag.startsWith(`${repository}:`))) continue;
    const remove = () =>
      cli.engine().json("DELETE", `/images/${Id}`, { signal: limitRequest(cli) });
    // The container of a job outlasts the job for a moment.
    const deadline = cli.now() + containerRemovalMsMax;
    while (cli.now() < deadline) {
      if ((await remove().catch(ignoreStatus(409))) !== null) break;
      await pause(cli);
    }
  }
}

/** The image has no programs. Its links lead to those of the host, whose root the job mounts. */
async function buildImage(packages: readonly PackageFile[]) {
  const { version, architecture } = packages[0] ?? {};
  const layer = await packTar([
    ...["bin", "sbin", "lib", "lib64", "usr"].map((name) => ({
      header: { name, size: 0, type: "symlink" as const, linkname: `host/${name}`, mtime },
    })),
    { header: { name: "upgrade/", size: 0, type: "directory", mtime } },
    toEntry("upgrade/container.sh", containerScript),
    toEntry("upgrade/host.sh", hostScript),
    ...packages.map(({ format, content }) => toEntry(`upgrade/shoal.${format}`, content)),
  ]);
  const config = JSON.stringify({
    architecture,
    os: "linux",
    config: { Env: ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"], Labels: { [imageLabel]: version } },
    rootfs: { type: "layers", diff_ids: [digest(layer)] },
  });
  const name = `${repository}:${version}-${architecture}`;
  const manifest = [{ Config: "config.json", RepoTags: [name], Layers: ["layer.tar"] }];
  const archive = await packTar([
    toEntry("layer.tar", layer),
    toEntry("config.json", config),
    toEntry("manifest.json", JSON.stringify(manifest)),
  ]);
  return { archive, reference: `${name}@${digest(config)}` };
}

function toEntry(name: string, body: Uint8Array | string) {
  return { header: { name, size: Buffer.byteLength(body), type: "file" as const, mtime }, body };
}

function digest(content: Uint8Array | string): string {
  return `sha256:${createHash("sha256").update(content).digest("hex")}`;
}
