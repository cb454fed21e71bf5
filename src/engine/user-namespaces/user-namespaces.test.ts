import { expect, test } from "vitest";
import type { HostConfig } from "../../model/host-config.ts";
import { EngineFixture } from "../testing/engine-fixture.ts";
import { toHostOwner } from "./conflicts.ts";
import { isVolumeMapped } from "./volume-mapping.ts";

const ranges = [
  { containerId: 0, hostId: 100_000, size: 1000 },
  { containerId: 1000, hostId: 500_000, size: 1000 },
];
const remap = { uids: ranges, gids: ranges };
const shop = { kind: "private", owner: "stack:shop" } as const;

async function withRemap(fixture?: EngineFixture): Promise<EngineFixture> {
  fixture?.stopDaemon();
  const remapped = Object.assign(fixture ?? new EngineFixture(), { remap });
  await remapped.startDaemon();
  return remapped;
}

/** Starts a container, and returns the Linux settings that the core has received. */
async function start({ engine, core }: EngineFixture, id: string) {
  await engine.control.start(id);
  return core.containers.get(id)?.request.spec.linux;
}

test("owners that ask at the same time share no ID, and keep theirs after a restart", async () => {
  const fixture = await EngineFixture.open();
  const owners = Array.from({ length: 300 }, (_, index) => `stack:${index}`);
  const ask = async (owner: string) =>
    (await fixture.engine.userNamespaces.mappingFor({ ...shop, owner }))?.uids[0]?.hostId;
  const ids = await Promise.all(owners.map(ask));
  expect(new Set(ids).size).toBe(owners.length);
  await withRemap(fixture);
  expect(await Promise.all(owners.toReversed().map(ask))).toEqual(ids.toReversed());
});

test("a node that cannot map IDs refuses the container", async () => {
  const fixture = await EngineFixture.open();
  fixture.userNamespaceProblem = "too old";
  await expect(fixture.create({}, { userNamespace: shop })).rejects.toThrow("too old");
  expect(await fixture.engine.list()).toEqual([]);
});

test.each<[Partial<HostConfig>, string]>([
  [{ privileged: true }, "privileged mode is incompatible with user namespaces"],
  [{ networkMode: "host" }, "cannot share the host's network namespace"],
  [{ pidMode: "host" }, "cannot share the host PID namespace"],
])("with userns-remap, %j needs --userns=host", async (hostConfig, text) => {
  const fixture = await withRemap();
  await expect(fixture.create(hostConfig)).rejects.toThrow(new RegExp(`${text}.*--userns=host`));
  const id = await fixture.create({ ...hostConfig, usernsMode: "host" });
  expect(await start(fixture, id)).not.toHaveProperty("uidMappings");
  expect(fixture.engine.warnings()).toEqual([]);
});

test("a container from before userns-remap keeps the host's IDs, with a warning", async () => {
  const fixture = await EngineFixture.open();
  const id = await fixture.create();
  await withRemap(fixture);
  expect(await start(fixture, id)).not.toHaveProperty("uidMappings");
  expect(fixture.engine.warnings()).toEqual([expect.stringContaining("replaced: web.")]);
  const sidecar = await fixture.create({ pidMode: "container:web" }, { name: "sidecar" });
  await expect(start(fixture, sidecar)).rejects.toThrow("web, which has other IDs");
});

test("a container that joins a namespace also joins its user namespace", async () => {
  const fixture = await withRemap();
  const id = await fixture.create();
  expect((await start(fixture, id))?.sysctl["net.ipv4.ping_group_range"]).toBe("0 999");
  const sidecar = await fixture.create({ networkMode: "container:web" }, { name: "sidecar" });
  const path = `/proc/${(await fixture.container(id))?.pid}/ns/user`;
  expect((await start(fixture, sidecar))?.namespaces).toContainEqual({ type: "user", path });
});

test("owners are translated across ranges", () => {
  const translate = (uid: number, gid: number) => toHostOwner({ idMapping: remap }, { uid, gid });
  expect(translate(999, 1000)).toEqual({ uid: 100_999, gid: 500_000 });
  expect(() => translate(0, 2000)).toThrow(/group ID 2000 .* end at 1999/);
});

test.each([
  [{}, true, true],
  [{ type: "xfs", device: "/dev/sdb" }, true, true],
  [{ type: "none", o: "ro,rbind", device: "/etc" }, false, false],
  [{ type: "overlay", o: "lowerdir=/etc:/srv" }, false, false],
  [{ type: "nfs4" }, "refused", false],
  [{ type: "tmpfs" }, "refused", false],
  [null, true, false],
])(
  "before Linux 6.3, the volume %j is mapped: %s for a stack, %s with userns-remap",
  (options, forStack, forRemap) => {
    const volume = options && { name: "data", options: options as Record<string, string> };
    const support = { problem: null, mapsTmpfs: false };
    const decide = () => isVolumeMapped({ userNamespace: shop }, volume, support);
    if (forStack === "refused") expect(decide).toThrow(/volume data cannot .*shoal.userns=off/);
    else expect(decide()).toBe(forStack);
    expect(isVolumeMapped({}, volume, support)).toBe(forRemap);
  },
);

test("a denied creation names the user namespace, and has the node tested again", async () => {
  const fixture = await withRemap();
  const rechecked = new Promise<void>((resolve) =>
    fixture.engine.userNamespaces.onRecheck(resolve),
  );
  fixture.core.createNativeError.set("create", { code: "system", message: "Permission denied" });
  await expect(start(fixture, await fixture.create())).rejects.toThrow(
    /denied; in a user namespace.*--userns=host/,
  );
  await rechecked;
});
