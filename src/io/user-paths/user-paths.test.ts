// Compares the operations on users' paths with those of node:fs, and checks the mount table.
import * as fs from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { directorySize } from "../files/bytes-below.ts";
import { runInHelper } from "./file-helpers.ts";
import { MountTable } from "./mount-table.ts";
import { lstat, makeDirectory, realpath, stat } from "./user-paths.ts";

const root = await fs.mkdtemp(join(tmpdir(), "shoal-user-paths-"));
afterAll(() => fs.rm(root, { recursive: true }));
await fs.mkdir(join(root, "a/b"), { recursive: true });
await fs.writeFile(join(root, "a/file"), "12345");
await fs.link(join(root, "a/file"), join(root, "a/b/hard"));
const links = { relative: "a/b", absolute: join(root, "a"), dangling: "none", loop: "loop" };
for (const [name, target] of Object.entries(links)) await fs.symlink(target, join(root, name));

test.each([
  ...["a/b", "relative", "relative/../file", "absolute/b/hard", "dangling", "loop", "loop/x"],
  ...["a/file/x", "missing/../a", "a//./b/"],
])("%s resolves as in the kernel", async (name) => {
  const path = `${root}/${name}`;
  const code = (error: NodeJS.ErrnoException) => error.code;
  const inode = ({ ino }: { readonly ino: number }) => ino;
  expect(await realpath(path).catch(code)).toBe(await fs.realpath(path).catch(code));
  expect(await stat(path).then(inode, code)).toBe(await fs.stat(path).then(inode, code));
  expect(await lstat(path).then(inode, code)).toBe(await fs.lstat(path).then(inode, code));
});

test("an empty path does not exist", async () => {
  await expect(stat("")).rejects.toMatchObject({ code: "ENOENT" });
});

test.each(["dangling", "dangling/below"])("%s is not created through its symlink", async (name) => {
  await expect(makeDirectory(join(root, name))).rejects.toThrow();
  await expect(fs.stat(join(root, "none"))).rejects.toThrow("ENOENT");
});

test("a helper returns the results and the errors of node:fs", async () => {
  const fileSystem = { device: "test", point: root, type: "nfs" };
  const missing = join(root, "missing");
  expect(await runInHelper(fileSystem, root, "readdir", [join(root, "a")])).toEqual(["b", "file"]);
  expect(await runInHelper(fileSystem, root, "isEmpty", [root])).toBe(false);
  expect(await runInHelper(fileSystem, root, "size", [root])).toBe(await directorySize(root));
  await expect(runInHelper(fileSystem, root, "lstat", [missing])).rejects.toMatchObject({
    code: "ENOENT",
    path: missing,
    message: `ENOENT: no such file or directory, lstat '${missing}'`,
  });
});

const table = new MountTable(
  [
    "2 1 0:2 / /mnt/my\\040nas rw shared:1 - nfs4 nas:/ rw",
    "1 0 8:1 / / rw - ext4 /dev/sda1 rw",
    "3 2 0:3 / /mnt/my\\040nas/cache rw - tmpfs tmpfs rw",
    "4 1 0:4 / /srv/hidden rw - cifs //nas/a rw",
    "5 1 0:5 / /srv rw - autofs systemd rw",
    "6 5 0:6 / /srv rw - fuse.sshfs host: rw",
  ].join("\n"),
);

test.each([
  ["/", ["ext4"]],
  ["/mnt/my nas2", ["ext4"]],
  ["/mnt/my nas/cache/a", ["ext4", "nfs4", "tmpfs"]],
  ["/srv/hidden", ["ext4", "fuse.sshfs"]],
])("the path %s passes through %j", (path, types) => {
  expect(table.along(path).map(({ type }) => type)).toEqual(types);
});

test("hidden mounts are not below a path", () => {
  expect(table.below("/").map(({ type }) => type)).toEqual(["nfs4", "tmpfs", "fuse.sshfs"]);
});

test("a mount ID that was reused while the table was read does not cause an endless loop", () => {
  const lines = [
    "1 0 8:1 / / rw - ext4 /dev/sda1 rw",
    "2 1 0:2 / /srv rw - autofs systemd rw",
    "3 2 0:3 / /srv rw - nfs4 nas:/ rw",
    "2 3 0:4 / /srv rw - tmpfs tmpfs rw",
  ];
  expect(new MountTable(lines.join("\n")).find("/srv/a")?.type).toBe("tmpfs");
});
