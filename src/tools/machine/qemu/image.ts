/**
 * Builds and caches the disk, kernel and RAM disk that guests boot from. They are built once
 * for each storage path, from Debian packages.
 */

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { withLock } from "../../../io/host/lock.ts";
import { failure } from "../../../lib/errors.ts";
import { imageLockWaitMs } from "../limits.ts";
import { run, runOrThrow } from "../process.ts";
import { type ImageRecipe, minimalRecipe, needsDebianNode } from "./image-scripts.ts";

export interface GuestImage {
  readonly directory: string;
  readonly disk: string;
  readonly kernel: string;
  readonly ramdisk: string;
}

/** The size of a guest's disk. The file is sparse, so it uses only the space that is written. */
const diskSize = "20G";

/** Returns the recipe of the default image, with Debian's Node.js if Shoal's package needs it. */
export async function recipeForPackage(packageFile: string): Promise<ImageRecipe> {
  const command = ["dpkg-deb", "--field", packageFile, "Depends", "Recommends"];
  const relations = await runOrThrow("reading the dependencies of Shoal's package", command);
  return minimalRecipe(needsDebianNode(relations));
}

/**
 * Returns the image in `cache`, and builds it if necessary. Its directory name includes a hash of
 * the recipe, so existing machines keep their image when the recipe changes.
 */
export async function ensureImage(
  cache: string,
  recipe: ImageRecipe,
  report: (line: string) => void,
): Promise<GuestImage> {
  const scripts = JSON.stringify([recipe.files, recipe.command("", "")]);
  const name = `${recipe.name}-${createHash("sha256").update(scripts).digest("hex").slice(0, 12)}`;
  const directory = join(cache, name);
  const image = getImagePaths(directory);
  if (existsSync(directory)) return image;
  await withLock(
    `the image ${directory}`,
    async () => {
      if (!existsSync(directory)) await buildImage(cache, directory, recipe, report);
    },
    imageLockWaitMs,
  );
  return image;
}

export function getImagePaths(directory: string): GuestImage {
  return {
    directory,
    disk: join(directory, "disk.ext4"),
    kernel: join(directory, "kernel"),
    ramdisk: join(directory, "ramdisk"),
  };
}

async function buildImage(
  cache: string,
  directory: string,
  recipe: ImageRecipe,
  report: (line: string) => void,
): Promise<void> {
  const toolLookup = await run(["sh", "-c", "command -v mmdebstrap && command -v mke2fs"]);
  if (toolLookup.code !== 0) {
    throw failure(
      "failed-precondition",
      "building the virtual machine image requires mmdebstrap and mke2fs; install mmdebstrap and e2fsprogs",
    );
  }
  const staging = `${directory}.new`;
  await rm(staging, { recursive: true, force: true });
  await mkdir(join(staging, "files"), { recursive: true });
  for (const [name, text] of Object.entries(recipe.files)) {
    await writeFile(join(staging, "files", name), text, { mode: 0o755 });
  }
  report(
    "Building the virtual machine image from Debian packages (only once; this takes a few minutes)...",
  );
  const root = join(staging, "root");
  await runOrThrow("building the image: installing Debian", [
    // Use a private mount namespace, so that mounts of the host's /dev and /sys disappear even
    // after a crash. Otherwise the next run's cleanup would delete their contents.
    ...["unshare", "--mount", "--propagation", "private"],
    ...recipe.command(root, join(staging, "files")),
  ]);
  report("Creating the image's disk...");
  const image = getImagePaths(staging);
  await rename(join(root, "boot/kernel"), image.kernel);
  await rename(join(root, "boot/ramdisk"), image.ramdisk);
  await runOrThrow("building the image: writing its disk", [
    ...["mke2fs", "-q", "-t", "ext4", "-E", "nodiscard", "-d", root, image.disk, diskSize],
  ]);
  await rm(root, { recursive: true, force: true });
  await rm(join(staging, "files"), { recursive: true, force: true });
  await mkdir(cache, { recursive: true });
  await rename(staging, directory);
}
