/** The disk, kernel and RAM disk that all guests of a storage path share: made once, from Debian's packages. */

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
import { imageLockWaitMs } from "../limits.ts";
import { withLock } from "../lock.ts";
import { run, runOrThrow } from "../process.ts";
import { type ImageRecipe, minimalRecipe, needsDebianNode } from "./image-scripts.ts";

export interface GuestImage {
  readonly folder: string;
  readonly disk: string;
  readonly kernel: string;
  readonly ramdisk: string;
}

/** Size of a guest's disk; a file of it takes only what is written. */
const diskSize = "20G";

/** Returns the recipe of the default image, with Debian's Node.js if Shoal's package needs it. */
export async function recipeForPackage(packageFile: string): Promise<ImageRecipe> {
  const fields = ["dpkg-deb", "--field", packageFile, "Depends", "Recommends"];
  const relations = await runOrThrow("reading the dependencies of Shoal's package", fields);
  return minimalRecipe(needsDebianNode(relations));
}

/** The image below `cache`, made when it is not there. An image of other scripts is another one: machines keep theirs. */
export async function ensureImage(
  cache: string,
  recipe: ImageRecipe,
  say: (line: string) => void,
): Promise<GuestImage> {
  const scripts = JSON.stringify([recipe.files, recipe.command("", "")]);
  const name = `${recipe.name}-${createHash("sha256").update(scripts).digest("hex").slice(0, 12)}`;
  const folder = join(cache, name);
  const image = imageIn(folder);
  if (existsSync(folder)) return image;
  await withLock(
    `the image ${folder}`,
    async () => {
      if (!existsSync(folder)) await make(cache, folder, recipe, say);
    },
    imageLockWaitMs,
  );
  return image;
}

export function imageIn(folder: string): GuestImage {
  return {
    folder,
    disk: join(folder, "disk.ext4"),
    kernel: join(folder, "kernel"),
    ramdisk: join(folder, "ramdisk"),
  };
}

async function make(
  cache: string,
  folder: string,
  recipe: ImageRecipe,
  say: (line: string) => void,
): Promise<void> {
  const found = await run(["sh", "-c", "command -v mmdebstrap && command -v mke2fs"]);
  if (found.code !== 0) {
    throw failure(
      "failed-precondition",
      "the image of virtual machines is made by mmdebstrap and mke2fs; install mmdebstrap and e2fsprogs",
    );
  }
  const work = `${folder}.new`;
  await rm(work, { recursive: true, force: true });
  await mkdir(join(work, "files"), { recursive: true });
  for (const [name, text] of Object.entries(recipe.files)) {
    await writeFile(join(work, "files", name), text, { mode: 0o755 });
  }
  say("Making the image of virtual machines from Debian's packages, once (some minutes)...");
  const root = join(work, "root");
  await runOrThrow("making the image: installing Debian", [
    // Its mounts of this box's /dev and /sys end with it, however it ends: else the next call would remove what is in them.
    ...["unshare", "--mount", "--propagation", "private"],
    ...recipe.command(root, join(work, "files")),
  ]);
  say("Making its disk...");
  const image = imageIn(work);
  await rename(join(root, "boot/kernel"), image.kernel);
  await rename(join(root, "boot/ramdisk"), image.ramdisk);
  await runOrThrow("making the image: writing its disk", [
    ...["mke2fs", "-q", "-t", "ext4", "-E", "nodiscard", "-d", root, image.disk, diskSize],
  ]);
  await rm(root, { recursive: true, force: true });
  await rm(join(work, "files"), { recursive: true, force: true });
  await mkdir(cache, { recursive: true });
  await rename(work, folder);
}
