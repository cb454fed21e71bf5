import { mkdir, mkdtemp, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { readLayeredFile } from "./layered-files.ts";

test("reads an /etc/passwd with many users, and rejects one that exceeds the size limit", async () => {
  const layer = await mkdtemp(join(tmpdir(), "shoal-layer-"));
  try {
    await mkdir(join(layer, "etc"));
    const path = join(layer, "etc/passwd");
    await writeFile(path, "");
    await truncate(path, 2_000_000);
    expect(await readLayeredFile([layer], "/etc/passwd")).toHaveLength(2_000_000);
    await truncate(path, 2 ** 40);
    await expect(readLayeredFile([layer], "/etc/passwd")).rejects.toThrow(
      "/etc/passwd of the image has 1099511627776 bytes; at most 16777216 are read",
    );
  } finally {
    await rm(layer, { recursive: true });
  }
});
