/**
 * Verifies that a client gets the defaults of its API version and of the daemon's settings, using
 * raw requests to one node.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import type { ApiAnswer } from "../lib/api-request.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;

beforeAll(async () => {
  node = await LoneNode.create("older");
  await node.start("--default-cgroupns-mode", "host");
  await node.loadBusybox();
});
afterAll(async () => {
  await node?.destroy();
});

function post(version: string, path: string, body?: object): Promise<ApiAnswer> {
  return node.call("POST", `/v${version}${path}`, body, { raw: true });
}
async function create(version: string, host: object, script = "sleep 1d"): Promise<string> {
  const HostConfig = { NetworkMode: "none", ...host };
  const body = { Image: "busybox", Cmd: ["sh", "-c", script], HostConfig };
  return (JSON.parse((await post(version, "/containers/create", body)).text) as { Id: string }).Id;
}
const field = (id: string, name: string) =>
  node.docker("inspect", "-f", `{{json .HostConfig.${name}}}`, id);

test.each([
  ["1.43", "rw"],
  ["1.44", "ro"],
])("at API %s a mount below a read-only bind is %s", async (version, mode) => {
  const id = await create(version, { Binds: ["/dev:/d:ro"] }, "grep ' /d/pts ' /proc/mounts");
  expect(await node.docker("start", "-a", id)).toContain(`devpts ${mode},`);
});

test.each([
  ["1.39", '"shareable"'],
  ["1.40", '"private"'],
])("at API %s the IPC mode is %s", async (version, mode) => {
  expect(await field(await create(version, {}), "IpcMode")).toBe(mode);
});

test("the daemon's default cgroup namespace applies unless the container names one", async () => {
  const own = await node.inside("readlink", "/proc/self/ns/cgroup");
  const seen = async (host: object) =>
    await node.docker("start", "-a", await create("1.50", host, "readlink /proc/self/ns/cgroup"));
  expect(await seen({})).toBe(own);
  expect(await seen({ CgroupnsMode: "private" })).not.toBe(own);
});

test.each([
  ["1.39", 0, "32", "32"],
  ["1.50", 0, "0", "max"],
  ["1.50", -1, "0", "max"],
  ["1.50", 16, "16", "16"],
])("at API %s an update to %i PIDs leaves %s", async (version, PidsLimit, shown, limit) => {
  const id = await create("1.50", { PidsLimit: 32, CgroupnsMode: "private" });
  await node.docker("start", id);
  expect((await post(version, `/containers/${id}/update`, { PidsLimit })).status).toBe(200);
  expect(await field(id, "PidsLimit")).toBe(shown);
  const script = "cd /sys/fs/cgroup; cat pids.max || cat pids/pids.max";
  expect(await node.docker("exec", id, "sh", "-c", script)).toBe(limit);
});

test("a volume prune includes named volumes only before API 1.42", async () => {
  await node.docker("volume", "create", "named");
  expect((await post("1.42", "/volumes/prune")).text).not.toContain("named");
  expect((await post("1.41", "/volumes/prune")).text).toContain("named");
});
