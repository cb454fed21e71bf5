/**
 * Tests image archives with the real native core: every compression format that Docker accepts, and
 * saving images that exist only as unpacked layers. Requires root and the built core.
 */
import { execFileSync } from "node:child_process";
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { busyboxArchive, busyboxRoot, stream } from "../lib/busybox-image.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { destroy, type EmbeddedEngine, leave, missing, open } from "./embedded-engine.ts";

const compressions = ["gzip", "bzip2", "xz", "zstd"];
const lacking = compressions.filter((tool) => {
  try {
    execFileSync(tool, ["--version"], { stdio: "ignore", input: "" });
    return false;
  } catch {
    return true;
  }
});
const hasTool = (tool: string) => !lacking.includes(tool);
const options = { force: true, prune: true };

describe.skipIf(missing !== null)(`image archives (needs: ${missing})`, () => {
  let node: EmbeddedEngine;

  beforeAll(async () => {
    node = await open(await LoneNode.create("images"));
  });
  afterAll(async () => {
    if (node !== undefined) await destroy(node);
  });

  async function load(archive: Uint8Array): Promise<readonly string[]> {
    const lines: string[] = [];
    for await (const line of node.images.load(stream(archive))) lines.push(line);
    return lines;
  }
  async function save(reference: string): Promise<Uint8Array> {
    const parts: Uint8Array[] = [];
    for await (const part of node.images.save([reference], null)) parts.push(part);
    return Buffer.concat(parts);
  }
  const pack = (tool: string, bytes: Uint8Array) =>
    execFileSync(tool, ["-c"], { input: bytes, maxBuffer: 2 ** 30 });

  for (const tool of compressions) {
    test.skipIf(!hasTool(tool))(`an archive by ${tool}`, () => takes(tool));
  }

  async function takes(tool: string): Promise<void> {
    expect(await load(pack(tool, await busyboxArchive("packed:1")))).toEqual([
      "Loaded image: packed:1",
    ]);
    await node.images.remove("packed:1", options);
    const id = await node.images.importRoot(stream(pack(tool, await busyboxRoot())), {
      reference: "root:1",
      changes: [],
      message: "",
      platform: null,
    });
    // Saving produces the same image, even if the original archive was not kept.
    const saved = await save("root:1");
    await node.images.remove("root:1", options);
    await load(saved);
    expect((await node.images.get("root:1")).id).toBe(id);
    await node.images.remove("root:1", options);
  }

  test("restores a missing unpacked layer from its blob, and a missing blob from the unpacked layer", async () => {
    await load(await busyboxArchive("lost:1"));
    const root = node.host.folder;
    const [layer = ""] = await readdir(join(root, "data", "layers", "sha256"));
    await rm(join(root, "data", "layers", "sha256", layer), { recursive: true });
    leave(node);
    node = await open(node.host);
    const passwd = await node.images.readFile(await node.images.get("lost:1"), "/etc/passwd");
    expect(Buffer.from(passwd ?? []).toString()).toContain("root:x:0:0");
    await rm(join(root, "data", "images", "blobs", "sha256", layer));
    leave(node);
    node = await open(node.host);
    const saved = await save("lost:1");
    await node.images.remove("lost:1", options);
    expect(await load(saved)).toEqual(["Loaded image: lost:1"]);
  });
});
