/** Converts the shifted owners of a directory. It needs root, but no daemon. */
import { mkdtemp, rm } from "node:fs/promises";
import { afterEach, beforeEach, expect, test } from "vitest";
import { copyUnshifted } from "../../src/tools/docker-import/node/unshift.ts";
import { must } from "../lib/command.ts";

const ranges = [{ containerId: 0, hostId: 100_000, size: 65_536 }];
let root = "";
const shell = (script: string) => must("sh", ["-ec", `cd ${root}; ${script}`]);
const copy = () =>
  copyUnshifted(`${root}/shifted`, `${root}/copy`, { uids: ranges, gids: ranges }, 20_000);
const list = (name: string) =>
  shell(
    `cd ${name}; find . -printf '%p %y %U:%G %m %n %T@ %l\n' | sort; find . | sort | xargs getfattr -hd -m - -e hex`,
  );

/** Returns the attribute of an ACL that lets one more user read. */
function encodeAcl(uid: number): string {
  const id = Buffer.from(Uint32Array.of(uid).buffer).toString("hex");
  return `0x0200000001000700ffffffff02000400${id}04000000ffffffff10000400ffffffff20000000ffffffff`;
}

function createTree(name: string, base: number): Promise<string> {
  return shell(`mkdir -m 750 ${name}; cd ${name}; mkdir -p d/e; echo a > d/plain; touch suid cap acl
    ln suid hard; ln -s missing link; mkfifo fifo; truncate -s 1G sparse
    chown -hR ${base + 5}:${base + 65_535} .; chmod 6755 suid; chmod 0 d/plain
    /usr/sbin/setcap ${base === 0 ? "" : `-n ${base}`} cap_net_raw+ep cap
    setfattr -n user.note -v text acl
    setfattr -n system.posix_acl_access -v ${encodeAcl(base + 9)} acl
    setfattr -n system.posix_acl_default -v ${encodeAcl(base + 9)} d
    find . -exec touch -hd @1000.123456789 {} +`);
}

beforeEach(async () => {
  root = await mkdtemp("/var/tmp/shoal-unshift-");
  await createTree("shifted", 100_000);
});
afterEach(() => rm(root, { recursive: true }));

test("the copy has the owners, ACLs and capabilities that the container saw", async () => {
  await createTree("expected", 0);
  const before = await list("shifted");
  await copy();
  expect(await list("copy")).toBe(await list("expected"));
  expect(await list("shifted")).toBe(before);
  expect(await shell("cat copy/d/plain; stat -c '%s %b' copy/sparse")).toBe("a\n1073741824 0");
});

test.each([
  ["owner", "chown 99999"],
  ["group", "chgrp 165536"],
  ["ACL entry", `setfattr -n system.posix_acl_access -v ${encodeAcl(9)}`],
])("a file whose %s is not mapped fails the copy", async (_, command) => {
  await shell(`${command} shifted/sparse`);
  await expect(copy()).rejects.toThrow("sparse");
});
