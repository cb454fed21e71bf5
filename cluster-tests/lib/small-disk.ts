/** A small ext4 file system for the data root of a LoneNode, which a test can exhaust. */
import { join } from "node:path";
import type { LoneNode } from "./lone-node.ts";

export type Shortage = "bytes" | "inodes";

/** Mounts the file system. It disappears with the node's mount namespace. */
export async function mountSmallDisk(node: LoneNode, mebibytes = 200): Promise<void> {
  const image = join(node.folder, "disk.img");
  await node.inside("mkfs.ext4", "-q", "-m0", "-b4096", "-N1500", image, `${mebibytes}M`);
  await node.inside("mount", "-o", "loop,errors=remount-ro", image, node.dataRoot);
}

/** Takes all free blocks or inodes, and verifies that root cannot write a new file. */
export async function exhaust(node: LoneNode, shortage: Shortage): Promise<void> {
  const fill =
    shortage === "bytes"
      ? "for size in 16M 1M 64K 4K; do while fallocate -l $size $$.$((n+=1)); do :; done; done"
      : "while true >$$.$((n+=1)); do :; done";
  const check = "! echo data >$$.check";
  const script = `mkdir -p ${node.dataRoot}/filler; cd ${node.dataRoot}/filler && { ${fill}; ${check}; }`;
  await node.inside("bash", "-c", script);
}

export async function release(node: LoneNode): Promise<void> {
  await node.inside("rm", "-rf", join(node.dataRoot, "filler"));
}
