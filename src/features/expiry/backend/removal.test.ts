// Tests what the leader removes with a stack, and what it keeps.

import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { silentLog } from "../../../lib/log.ts";
import type { Manager } from "../../../manager/manager.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { stackLabel } from "../../access/model/user.ts";
import { findCacheScope } from "../../builds/control/rights.ts";
import { volumeAssignments } from "../../volumes/control/assignments.ts";
import { registerVolume } from "../../volumes/control/register.ts";
import { testVolumeMount } from "../../volumes/control/testing/volume-fixture.ts";
import { insertVolume } from "../../volumes/control/testing/volume-rows.ts";
import { doubtLifetimes } from "../control/controller.ts";
import { warnAboutRemovals } from "../control/leftovers.ts";
import { toOrder } from "../model/orders.ts";
import { auditRemovals } from "./audit.ts";
import { definePreview, ExpiryFixture, hourMs, previewFile } from "./testing/expiry-fixture.ts";

const listLifetimes = (swarm: ExpiryFixture) => [...swarm.view().table("stackLifetimes").all()];
const aSecret = (name: string) => {
  const spec = present(definePreview(previewFile, null).secrets[0], "a secret");
  return { ...spec, name };
};

/** Returns a service of no stack that uses the network and the volumes of `st_db`. */
function toNeighbor({ task, ...spec }: ServiceSpec): ServiceSpec {
  const mounts = ["st_data", "st_cache"].map((name) => testVolumeMount(name, {}));
  const container = { ...task.container, mounts };
  return { ...spec, name: "neighbor", labels: {}, task: { ...task, container } };
}

test("an expired stack leaves no row, and the leader audits its objects", async () => {
  const swarm = new ExpiryFixture();
  const entries: unknown[] = [];
  const raft = { isLeader: () => true } as Manager["raft"];
  const { store, clock } = swarm.cluster;
  auditRemovals({ write: (entry) => void entries.push(entry) }, clock, silentLog)({ store, raft });
  await swarm.deployFor(hourMs);
  swarm.listVolumes("n1", { st_cache: "st" });
  expect(swarm.listTablesWithTraces()).toEqual(
    expect.arrayContaining(["volumes", "httpHosts", "secrets", "stackRevisions"]),
  );
  await swarm.advance(hourMs);
  swarm.listVolumes("n1", {});
  await swarm.reportFromReadyNodes();
  expect(swarm.listTablesWithTraces()).toEqual([]);
  const names = ["st_web", "st_db", "st_key", "st_site", "st_default", "st_data", "st_cache"];
  const Changes = expect.arrayContaining(
    names.map((name) => expect.objectContaining({ Object: name })),
  );
  expect(entries).toMatchObject([{ User: "(expiry)", Verb: "remove", Stack: "st", Changes }]);
});

test("the nodes are told every copy of a volume, also that of a restore in progress", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  const volume = present([...swarm.view().table("volumes").all()][0], "a volume");
  const transfer = { kind: "restore", nodeId: "n2", copyId: "incoming", progress: null };
  const changes = { state: "missing", transfer } as Partial<typeof volume>;
  swarm.cluster.proposer.commit([updateRow("volumes", volume, changes)]);
  await swarm.advance(hourMs);
  expect(listLifetimes(swarm).map(toOrder)).toMatchObject([
    {
      deletion: {
        volumes: "marked",
        images: expect.arrayContaining(["web:1", "db:1"]),
        copyIds: [volume.copyId, "incoming"],
      },
    },
  ]);
});

test("a kept copy that a node announces before it deletes it gets no new row", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  const announce = (name: string) => {
    const random = { id: () => "id", below: () => 0 };
    const labels = { "shoal.volume": "pinned" };
    return registerVolume({ name, labels }, "n1", swarm.view(), random) !== null;
  };
  expect(announce("st_data-replaced-a")).toBe(true);
  await swarm.advance(hourMs);
  expect(["st_data-replaced-a", "other_data"].map(announce)).toEqual([false, true]);
});

test("the volumes of an expiring stack go at its date after a plain removal", async () => {
  const swarm = new ExpiryFixture();
  await swarm.backend.secrets.create(aSecret("st_earlier"));
  await swarm.deployFor(hourMs);
  await swarm.removeServices();
  await swarm.backend.secrets.create(aSecret("st_later"));
  expect(await swarm.backend.stacks.list()).toMatchObject([{ Name: "st", Services: 0 }]);
  expect(swarm.view().table("volumes").size).toBe(1);
  await swarm.advance(hourMs);
  expect(swarm.view().table("volumes").size).toBe(0);
  const secrets = [...swarm.view().table("secrets").all()].map(({ spec }) => spec.name);
  expect(secrets.sort()).toEqual(["st_earlier", "st_later"]);
});

test("what another service uses is kept, with a warning until it is removed", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  await swarm.backend.services.create(toNeighbor(swarm.service("st_db").spec));
  await swarm.advance(hourMs);
  expect(listLifetimes(swarm).map(toOrder)).toMatchObject([
    { deletion: { copyIds: [], keptVolumes: ["st_data", "st_cache"] } },
  ]);
  await swarm.reportFromReadyNodes();
  expect(warnAboutRemovals(swarm.view())).toEqual([
    expect.stringMatching(
      /network st_default was kept.*by service neighbor.*shoal network rm st_default/,
    ),
    expect.stringMatching(
      /volume st_data was kept.*by service neighbor.*volume rm --force st_data/,
    ),
  ]);
  await swarm.backend.services.remove("neighbor");
  await swarm.backend.networks.remove("st_default");
  const volume = present([...swarm.view().table("volumes").all()][0], "a volume");
  swarm.cluster.proposer.commit([updateRow("volumes", volume, { state: "unplaced" })]);
  await swarm.backend.managedVolumes.remove({ name: "st_data", node: null, isForced: true });
  await swarm.settle();
  expect([warnAboutRemovals(swarm.view()), listLifetimes(swarm)]).toEqual([[], []]);
});

test("a removal on request says what it has removed and kept, and can be repeated", async () => {
  const swarm = new ExpiryFixture();
  const file = previewFile
    .replace('"cache:/cache"', '"cache:/cache", "shared:/shared", "named:/named"')
    .replace("  cache:\n", "  cache:\n  shared: { external: true }\n  named: { name: shop_db }\n");
  await swarm.deployFor(null, file);
  const { Removed, Kept, IsFinished } = await swarm.remove();
  expect(
    Removed.map(({ Name }) => Name)
      .sort()
      .join(),
  ).toBe("st_data,st_db,st_default,st_key,st_site,st_web");
  expect(Kept.map(({ Name, Reason }) => `${Name}: ${Reason}`).sort()).toEqual([
    "shared: it is external",
    "shop_db: it is named outside the stack",
  ]);
  expect([IsFinished, swarm.listTablesWithTraces()]).toEqual([true, []]);
  expect(await swarm.remove()).toMatchObject({ Removed: [], Kept: [], IsFinished: true });
});

test("a node that is down keeps its order, but not the name, until it is removed", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  swarm.listVolumes("n3", { st_cache: "st", other: "" });
  swarm.cluster.setNode("n3", { state: "down" });
  expect(await swarm.remove()).toMatchObject({ AbsentNodes: ["n3"], IsFinished: true });
  expect(swarm.view().table("nodeVolumes").get("n3")?.volumes).toEqual([
    { name: "other", stack: "" },
  ]);
  expect(warnAboutRemovals(swarm.view())).toEqual([expect.stringMatching(/removed stacks.*: n3$/)]);
  await swarm.deployFor(hourMs);
  expect(listLifetimes(swarm)).toHaveLength(2);
  // The node must not find its old data for the new volume.
  const isAsked = (nodeId: string) => volumeAssignments(swarm.view(), nodeId).length > 0;
  expect(["n1", "n3"].map(isAsked)).toEqual([true, false]);
  await swarm.backend.nodes.remove("n3", true);
  await swarm.advance(1_000);
  expect(listLifetimes(swarm)).toMatchObject([{ state: "expiring" }]);
});

test("a deployment that meets the removal waits for the nodes, and creates a new stack", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  const [{ id }, { spec }] = [present(swarm.lifetime(), "a lifetime"), swarm.service("st_db")];
  await swarm.advance(hourMs);
  const creation = swarm.backend.services.create({ ...spec, task: { ...spec.task, networks: [] } });
  await expect(creation).rejects.toThrow("stack st is being removed");
  const deployment = swarm.backend.stacks.deploy(definePreview(previewFile, hourMs), {
    ifUnchanged: null,
    message: "",
    file: null,
  });
  await swarm.advance(5_000);
  expect(swarm.view().table("services").size).toBe(0);
  await swarm.reportFromReadyNodes();
  await deployment;
  expect(swarm.lifetime()?.id).not.toBe(id);
  expect(swarm.view().table("services").size).toBe(2);
});

test("a restored swarm forgets the order to delete a permanent stack's volumes", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(null);
  swarm.cluster.setNode("n3", { state: "down" });
  await swarm.remove();
  expect(listLifetimes(swarm).map(toOrder)).toMatchObject([{ deletion: { volumes: "owned" } }]);
  swarm.cluster.proposer.commit(doubtLifetimes(swarm.view()));
  expect(listLifetimes(swarm)).toEqual([]);
});

test("a deployer lists, dates and removes only its own stacks", async () => {
  const swarm = new ExpiryFixture();
  const rights = {
    role: "deployer",
    shares: [],
    ports: [],
    grants: ["domain:*.example.com"],
  } as const;
  const own = swarm.addUser({ name: "ana", stacks: ["s*"], ...rights }).stacks;
  const other = swarm.addUser({ name: "bob", stacks: ["blog"], ...rights }).stacks;
  await expect(other.beginPeriod("st", hourMs)).rejects.toThrow("stack st not found");
  await own.deploy(definePreview(previewFile, hourMs), {
    ifUnchanged: null,
    message: "",
    file: null,
  });
  const neighbor = toNeighbor(swarm.service("st_db").spec);
  await swarm.backend.services.create({ ...neighbor, labels: { [stackLabel]: "hidden" } });
  expect([(await own.list()).length, await other.list()]).toEqual([1, []]);
  await expect(swarm.remove(other)).rejects.toThrow("stack st not found");
  const { Kept } = await swarm.remove(own);
  expect(Kept[0]?.Reason).toBe("it is in use by a service of another stack");
});

test("the stacks of a deployer's pattern share a build cache while they expire, and the last takes it along", async () => {
  const swarm = new ExpiryFixture();
  const stacks = ["s*", "st*", "other*"];
  const user = { name: "ci", role: "deployer", stacks, shares: [], ports: [], grants: [] } as const;
  swarm.cluster.proposer.commit([insertRow("users", { id: "ci", spec: user, certificates: [] })]);
  expect(findCacheScope(swarm.view(), user, "st")).toBe("st");
  await swarm.deployFor(hourMs);
  await swarm.backend.stacks.beginPeriod("sibling", 2 * hourMs);
  expect([user, null].map((who) => findCacheScope(swarm.view(), who, "st"))).toEqual(["st*", "st"]);
  await swarm.advance(2 * hourMs);
  const scopes = listLifetimes(swarm).map((row) => [row.stack, toOrder(row).deletion?.cacheScopes]);
  expect(Object.fromEntries(scopes)).toEqual({ st: ["st*"], sibling: ["s*"] });
});

test("a secret stays while a volume of another stack is backed up with it", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  swarm.cluster.proposer.commit([insertVolume({ labels: { "shoal.backup": "st_key" } })]);
  await swarm.remove();
  expect([...swarm.view().table("secrets").all()]).toMatchObject([{ spec: { name: "st_key" } }]);
});
