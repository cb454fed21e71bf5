/** Reads the same tree as a directory, and as a snapshot with the real restic. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { setUpStore, signal } from "../../backup/adapters/testing/store-fixture.ts";
import { listedFilesMax } from "../../model/volume-files.ts";
import type { FileSource } from "../file-source.ts";
import { createDirectorySource } from "./directory-source.ts";

const names = ["--help", "*", "[a]?", "<b>\"'\\", "a\nb", "a:b -> c", "ü\u2028日本"];

function setUp(script: string) {
  const fixture = setUpStore();
  const directory = join(fixture.root, "data");
  fixture.shell(`mkdir data outside; printf secret >outside/file; cd data; ${script}`);
  const open = (kind: string): FileSource => {
    if (kind === "volume") return createDirectorySource(directory);
    fixture.shell("restic backup -q data");
    return fixture.store.openSnapshot(fixture.request.repository, "latest");
  };
  return { directory, open, shell: fixture.shell };
}

async function read(source: FileSource, path: string): Promise<string> {
  const chunks: Buffer[] = [];
  await source.read(path, { start() {}, write: async (chunk) => void chunks.push(chunk) }, signal);
  return Buffer.concat(chunks).toString();
}

describe.for(["volume", "snapshot"])("a %s", { timeout: 60_000 }, (kind) => {
  test("describes every type of file, and reads only regular ones inside it", async () => {
    const source =
      setUp(`umask 022; mkdir -m 1777 dir; mkfifo fifo; mknod zero c 1 5; touch $'\\xff'
      printf abc >file; chmod 6750 file; touch -d @86400 file
      ln -s "$PWD/../outside/file" abs; ln -s ../outside up; ln -s $'x\\ny -> z' $'odd\\n -> '`).open(
        kind,
      );
    expect(await source.list("/", signal)).toMatchObject({
      Name: "",
      Truncated: false,
      Entries: [
        { Name: "abs", Type: "symlink" },
        { Name: "dir", Type: "directory", Mode: "1777", Size: null },
        { Name: "fifo", Type: "fifo" },
        { Name: "file", Size: 3, Mode: "6750", ModifiedAt: "1970-01-02T00:00:00.000Z" },
        { Name: "odd\n -> ", LinkTarget: "x\ny -> z" },
        { Name: "up", LinkTarget: "../outside" },
        { Name: "zero", Type: "device" },
        { Name: "\ufffd", Size: 0 },
      ],
    });
    expect(await source.list("/up", signal)).toMatchObject({
      LinkTarget: "../outside",
      Entries: [],
    });
    for (const path of ["/abs", "/dir", "/fifo", "/zero"]) {
      await expect(read(source, path), path).rejects.toThrow("not a regular file");
    }
    for (const path of ["/up/file", "/../outside/file", "/fi*", "/fifo/a"]) {
      await expect(read(source, path), path).rejects.toThrow("no such file");
    }
  });

  test("takes names literally", async () => {
    const { directory, open } = setUp("");
    for (const name of names) {
      mkdirSync(join(directory, name));
      writeFileSync(join(directory, name, name), name);
    }
    const source = open(kind);
    expect(await Promise.all(names.map((name) => read(source, `/${name}/${name}`)))).toEqual(names);
    expect((await source.list("/*", signal)).Entries).toMatchObject([{ Name: "*" }]);
  });

  test("says when a list is incomplete", async () => {
    const { open, shell } = setUp(`seq ${listedFilesMax} | xargs touch`);
    for (const Truncated of [false, true]) {
      const listing = await open(kind).list("/", signal);
      expect([listing.Entries.length, listing.Truncated]).toEqual([listedFilesMax, Truncated]);
      shell("touch data/more");
    }
  });
});

test("links and FIFOs that are swapped in never lead outside", { timeout: 60_000 }, async () => {
  const { directory, open } = setUp(
    "mkdir dir; printf inside >dir/file; ln -s ../outside link; mkfifo fifo",
  );
  const script = `for (;;) for (const name of ["dir", "link", "fifo"]) { fs.renameSync(name, "a"); fs.renameSync("a", name); }`;
  const swapper = spawn(process.execPath, ["-e", script], { cwd: directory, timeout: 60_000 });
  const results = new Set<string>();
  try {
    for (let count = 0; count < 20 || !results.has("inside"); count++) {
      results.add(await read(open("volume"), "/a/file").catch(({ code }) => code));
    }
  } finally {
    swapper.kill();
    await once(swapper, "exit");
  }
  expect([...results].sort()).toEqual(["inside", "not-found"]);
});

test("a file that shrinks while it is read fails", async () => {
  const { directory, open } = setUp("truncate -s 100M file");
  const sink = { start: () => truncateSync(join(directory, "file")), async write() {} };
  await expect(open("volume").read("/file", sink, signal)).rejects.toThrow("was truncated");
});
