/**
 * Tests that Docker's default socket path is linked to this daemon only if no other daemon uses it.
 * Uses real sockets in a temporary directory.
 */
import { lstatSync, mkdirSync, mkdtempSync, readlinkSync, rmSync, symlinkSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { silentLog } from "../lib/log.ts";
import { groupId, hasDockerdSocket, inheritedSocketFds, linkDockerSocket } from "./api-sockets.ts";

let folder = "";
const servers: Server[] = [];
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "shoal-sockets-"));
});
afterEach(async () => {
  for (const server of servers.splice(0)) await new Promise((done) => server.close(done));
  rmSync(folder, { recursive: true, force: true });
});

async function listen(name: string): Promise<string> {
  const path = join(folder, name);
  const server = createServer();
  servers.push(server);
  await new Promise<void>((done) => server.listen({ path }, done));
  return path;
}
const link = () => join(folder, "docker.sock");
const isThere = () => lstatSync(link(), { throwIfNoEntry: false }) !== undefined;

test("only another daemon's socket at Docker's path counts as dockerd's", async () => {
  const [own, other] = [await listen("own.sock"), await listen("other.sock")];
  symlinkSync(own, link());
  const paths = [own, other, link(), join(folder, "missing.sock")];
  expect(await Promise.all(paths.map((path) => hasDockerdSocket(own, path)))).toEqual([
    false,
    true,
    false,
    false,
  ]);
});

test("creates a link at an unused path, and removes it on shutdown", async () => {
  const ours = await listen("shoal.sock");
  const remove = await linkDockerSocket(ours, link(), silentLog);
  expect(readlinkSync(link())).toBe(ours);
  await remove();
  expect(isThere()).toBe(false);
});

test("keeps the socket of a running daemon, even behind a link", async () => {
  const ours = await listen("shoal.sock");
  await listen("docker.sock");
  await (await linkDockerSocket(ours, link(), silentLog))();
  expect(lstatSync(link()).isSocket()).toBe(true);

  rmSync(link());
  const other = await listen("other.sock");
  symlinkSync(other, link());
  await (await linkDockerSocket(ours, link(), silentLog))();
  expect(readlinkSync(link())).toBe(other);
});

test("keeps an operator's link to a daemon that is down", async () => {
  symlinkSync(join(folder, "podman.sock"), link());
  await (await linkDockerSocket(await listen("shoal.sock"), link(), silentLog))();
  expect(readlinkSync(link())).toBe(join(folder, "podman.sock"));
});

test("replaces a link left behind by a previous Shoal daemon", async () => {
  const ours = await listen("shoal.sock");
  for (const before of [join(folder, "gone/shoal.sock"), ours]) {
    symlinkSync(before, link());
    const remove = await linkDockerSocket(ours, link(), silentLog);
    expect(readlinkSync(link())).toBe(ours);
    await remove();
    expect(isThere()).toBe(false);
  }
});

test("keeps a file that is not a socket, and the socket of a daemon that started later", async () => {
  const ours = await listen("shoal.sock");
  mkdirSync(link());
  await (await linkDockerSocket(ours, link(), silentLog))();
  expect(lstatSync(link()).isDirectory()).toBe(true);
  rmSync(link(), { recursive: true });

  const remove = await linkDockerSocket(ours, link(), silentLog);
  rmSync(link());
  await listen("docker.sock");
  await remove();
  expect(lstatSync(link()).isSocket()).toBe(true);
});

test("looks up a group ID in /etc/group", () => {
  const groups = "root:x:0:\ndocker-users:x:7:\ndocker:x:999:me,you\nbroken\n";
  expect(groupId(groups, "docker")).toBe(999);
  expect(groupId(groups, "none")).toBeNull();
});

test.each([
  [{ LISTEN_PID: "7", LISTEN_FDS: "2" }, [3, 4]],
  [{ LISTEN_PID: "8", LISTEN_FDS: "2" }, null],
  [{ LISTEN_PID: "7", LISTEN_FDS: "x" }, null],
  [{}, null],
])("finds the sockets that systemd passed with %o", (environment, sockets) => {
  const found = () => inheritedSocketFds(environment, 7);
  if (sockets === null) expect(found).toThrow("no sockets found via socket activation");
  else expect(found()).toEqual(sockets);
});
