/** Checks the backups of a deployer's volumes through the API. The list of snapshots is faked. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { failure } from "../../../lib/errors.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { currentLevel } from "../../../model/feature-level.ts";
import { aDescription, aNode, instant } from "../../../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import { getBackupOwner } from "../../volumes/control/backups/owner.ts";
import { requireVolume } from "../../volumes/control/lookup.ts";
import { newTransfer } from "../../volumes/control/transfers.ts";
import { adoptKeptCopy } from "../../volumes/control/volumes.ts";
import type { BackupSnapshot } from "../../volumes/model/backup-snapshot.ts";
import type { ManagedVolume } from "../../volumes/model/managed-volume.ts";
import { takeSnapshots } from "../../volumes/model/testing/snapshots.ts";
import { checkActions } from "../control/check.ts";
import { stackLabel, type UserSpec } from "../model/user.ts";
import { type AccessFixture, marker, openAccessFixture } from "./testing/access-fixture.ts";

let fixture: AccessFixture;
let snapshots: readonly BackupSnapshot[] | Error = [];
let usedSecrets: string[] = [];
let whileListing = async () => {};

const view = () => fixture.store.view();
const volume = (name = "shop_a") => requireVolume(view(), name);
const change = (name: string, changes: Partial<ManagedVolume>) =>
  fixture.proposer.commit([updateRow("volumes", volume(name), changes)]);
const post = (path: string, user = "deployer") =>
  fixture.call(user, "POST", `/shoal/v1/volumes/${path}`);
const list = (name: string, user = "deployer") =>
  fixture.call(user, "GET", `/shoal/v1/volumes/${name}/snapshots?node=w1`);
const listIds = async (name: string, user?: string) =>
  JSON.parse((await list(name, user)).text).map(({ ID }: { ID: string }) => ID[0]);

function createSecret(user: string, Name: string, Labels = {}) {
  const Data = btoa(`RESTIC_REPOSITORY=/${marker}\nRESTIC_PASSWORD=b`);
  return fixture.call(user, "POST", "/secrets/create", { Name, Labels, Data });
}

function changeUser(changes: Partial<UserSpec>): void {
  const user = lookUp(view(), "users", "deployer");
  fixture.proposer.commit([updateRow("users", user, { spec: { ...user.spec, ...changes } })]);
}

beforeAll(async () => {
  fixture = await openAccessFixture({
    async listSnapshots(_node, { secret }) {
      usedSecrets.push(secret.name);
      await whileListing();
      if (snapshots instanceof Error) throw snapshots;
      return snapshots;
    },
  });
});
afterAll(() => fixture.close());

beforeEach(async () => {
  fixture.reset();
  const describe = (hostname: string) => aDescription({ hostname, featureLevel: currentLevel });
  fixture.proposer.commit([
    updateRow("nodes", lookUp(view(), "nodes", "w1"), { description: describe("w1") }),
    insertRow("nodes", aNode("m1", { role: "manager", description: describe("m1") })),
  ]);
  await createSecret("root", "offsite");
  for (const stack of ["shop", "blog"]) {
    const labels = { "shoal.backup": "offsite" };
    change(`${stack}_a`, { stack, labels, state: "ready", nodeId: "w1", nodeName: "w1" });
  }
  const own = getBackupOwner(volume(), view());
  snapshots = takeSnapshots(
    [own.clusterId, 0],
    [{ ...own, lineage: "blogs", stack: "blog" }, 1],
    [{ ...own, lineage: "earlier" }, 2, 10],
    [own, 3, 200],
    [{ ...own, clusterId: "production" }, 4],
  ).map((snapshot, index) => (index === 0 ? { ...snapshot, time: instant(-1) } : snapshot));
  usedSecrets = [];
  whileListing = async () => {};
  fixture.audit.length = 0;
});

test("a deployer backs up, verifies and restores its volume after its service is removed", async () => {
  await fixture.call("deployer", "DELETE", "/services/shop_a");
  for (const operation of ["backup", "backup", "verify", "restore"]) {
    expect(await post(`shop_a/${operation}`)).toMatchObject({ status: 200 });
  }
  const snapshot = { id: "3".repeat(64) };
  expect(volume()).toMatchObject({
    backup: { requestId: expect.any(String), verificationRequest: { snapshot } },
    transfer: { nodeId: "w1", restore: { snapshot } },
  });
  expect(fixture.audit.at(-1)).toMatchObject({ Verb: "restore", Stack: "shop", Result: "allowed" });
});

test.for(["shop", ""])("the audit log names a volume of the stack %j", async (stack) => {
  change("shop_a", { stack });
  await fixture.call("root", "DELETE", "/services/shop_a");
  fixture.audit.length = 0;
  const verbs = ["backup", "cancel", "restore", "cancel"];
  for (const verb of verbs) await post(`shop_a/${verb}`, "admin");
  const entry = { Kind: "volume", Object: "shop_a", Stack: stack, Result: "allowed" };
  expect(fixture.audit).toMatchObject(verbs.map((Verb) => ({ ...entry, Verb })));
  expect(fixture.audit.flatMap(({ Changes }) => Changes ?? [])).toEqual([]);
});

test("a deployer reads only the snapshots of its stacks in this swarm", async () => {
  expect(await listIds("shop_a", "admin")).toEqual(["0", "1", "2", "3", "4"]);
  expect(await listIds("shop_a")).toEqual(["2", "3"]);
  for (const id of ["0", "1", "4"]) {
    for (const operation of ["restore", "verify"]) {
      expect((await post(`shop_a/${operation}?snapshot=${id.repeat(8)}`)).status).toBe(404);
    }
  }
  expect((await post("shop_a/restore?snapshot=22222222")).status).toBe(200);
  expect(volume().transfer?.restore?.lineage).toBe("earlier");
});

test.for<[string, string, number, string]>([
  ["operator", "shop_a/backup", 403, "role deployer"],
  ["deployer", "blog_a/backup", 404, "not found"],
  ["deployer", "blog_a/verify", 404, "not found"],
  ["deployer", "blog_a/restore?as=shop_copy", 404, "not found"],
  ["deployer", "blog_gone/restore?as=shop_copy", 404, "not found"],
  ["deployer", "blog_a/cancel", 404, "not found"],
  ["deployer", "shop_a/adopt?copy=blog_a", 404, "not found"],
  ["deployer", "shop_a/adopt?node=w1&force=1", 403, "role admin"],
  ["admin", "shop_a/adopt?copy=blog_a&force=1", 400, "force applies only to a node"],
  ["operator", "shop_a/cancel", 403, "role deployer"],
  ["deployer", "shop_a/restore?secret=offsite", 403, "choose the secret"],
  ["deployer", "shop_a/restore?node=m1", 403, "grant managers"],
  ["deployer", "shop_a/restore?as=blog_a", 403, "its name must begin with"],
  ["deployer", "shop_a/restore?as=blog_new", 403, "its name must begin with"],
  ["deployer", "shop_a/restore?as=copy", 403, "its name must begin with"],
])("a %s may not send %s", async ([user, path, status, reason]) => {
  expect(await post(path, user)).toEqual({ status, text: expect.stringContaining(reason) });
  expect(usedSecrets).toEqual([]);
});

test.for(["restore", "verify"])("a %s does not start after its client has left", async (verb) => {
  const before = volume();
  const client = new AbortController();
  whileListing = async () => {
    client.abort();
    // The server notices the closed connection before it has served a new one.
    await fixture.call("root", "GET", "/_ping");
  };
  const path = `/shoal/v1/volumes/shop_a/${verb}`;
  await expect(fixture.open("deployer", "POST", path, {}, client.signal)).rejects.toThrow("abort");
  await expect.poll(() => fixture.audit).toMatchObject([{ Result: "failed" }]);
  expect(volume()).toEqual(before);
});

test("a deployer cancels its backup and its restore, but no move", async () => {
  for (const operation of ["backup", "cancel", "restore", "cancel"]) {
    expect(await post(`shop_a/${operation}`)).toMatchObject({ status: 200 });
  }
  expect(volume()).toMatchObject({ transfer: null, backup: { requestId: null } });
  const transfer = newTransfer({ id: "t", kind: "move", nodeId: "m1", copyId: "incoming" }, []);
  change("shop_a", { transfer });
  expect((await post("shop_a/cancel")).status).toBe(403);
});

test.for<[string, Partial<ManagedVolume>, string | null]>([
  ["its own kept copy", {}, null],
  ["a kept copy of another stack", { stack: "blog" }, "permission denied"],
  ["a kept copy on a manager", { nodeId: "m1" }, "grant managers"],
])("the access check of a deployer's switch to %s", ([, changes, refusal]) => {
  const keptFrom = { name: "shop_a", at: instant(0) };
  change("blog_a", { name: "kept", copyId: "former", stack: "shop", keptFrom, ...changes });
  const { spec } = lookUp(view(), "users", "deployer");
  const { group } = adoptKeptCopy(view(), "shop_a", "kept");
  const check = expect(() => checkActions(spec, view(), group));
  if (refusal === null) check.not.toThrow();
  else check.toThrow(refusal);
});

test("rights follow the recorded stack of a volume, not its name or a share", async () => {
  change("shop_a", { stack: "blog" });
  change("blog_a", { stack: "shop" });
  expect((await post("shop_a/backup")).status).toBe(404);
  expect((await post("blog_a/restore?snapshot=22222222&as=shop_a")).status).toBe(403);
  change("shop_a", { stack: "" });
  expect((await post("blog_a/restore?snapshot=22222222&as=shop_a")).status).toBe(403);
  expect((await post("blog_a/restore?snapshot=22222222")).status).toBe(200);
  changeUser({ shares: ["volume:shop_a"] });
  expect([(await post("shop_a/restore")).status, (await list("shop_a")).status]).toEqual([
    403, 403,
  ]);
});

test("a deployer gets no empty snapshot unasked while only an admin sees the earlier data", async () => {
  const own = getBackupOwner(volume(), view());
  snapshots = takeSnapshots([{ ...own, lineage: "earlier", stack: "" }, 1], [own, 2, 0]);
  const { status, text } = await post("shop_a/restore");
  expect([status, text.match(/--at \w+/g)]).toEqual([400, ["--at 11111111"]]);
});

test("a restore goes to a manager only with the grant", async () => {
  change("shop_a", { nodeId: "m1" });
  await post("shop_a/restore?as=shop_b");
  changeUser({ grants: ["managers"] });
  await post("shop_a/restore?as=shop_c");
  expect([volume("shop_b"), volume("shop_c")]).toMatchObject([
    { stack: "shop", transfer: { nodeId: "w1" } },
    { stack: "shop", transfer: { nodeId: "m1" } },
  ]);
});

test("a removed volume is restored from the admin's secret, never from the deployer's", async () => {
  fixture.proposer.commit([removeRow("volumes", volume())]);
  expect((await createSecret("deployer", "shop_own", { [stackLabel]: "shop" })).status).toBe(201);
  await createSecret("root", "second");
  expect((await post("shop_a/restore")).text).toContain("no admin has given it a valid backup");
  await fixture.call("root", "DELETE", "/secrets/second");
  const { text } = await post("shop_a/restore");
  expect(text.match(/--at \w+/g)).toEqual(["--at 33333333", "--at 22222222"]);
  expect((await post("shop_a/restore?snapshot=33333333")).status).toBe(200);
  expect(usedSecrets).toEqual(["offsite", "offsite"]);
  expect(volume()).toMatchObject({ stack: "shop", transfer: { restore: { lineage: "c" } } });
});

test.for([
  ["shop_a", "11111111", "blog"],
  ["shop_b", "33333333", "shop"],
  ["shop_b", "11111111", undefined],
  ["shop_a", "00000000", undefined],
])(
  "an admin's restore as %s of snapshot %s records the stack %s",
  async ([name = "", id, stack]) => {
    fixture.proposer.commit([removeRow("volumes", volume())]);
    expect((await post(`shop_a/restore?as=${name}&snapshot=${id}`, "admin")).status).toBe(200);
    expect(findVolume(view(), name)?.stack).toBe(stack);
  },
);

test("only an admin reads the address of the repository in an error", async () => {
  await post("shop_a/backup");
  const { backup } = volume();
  const verification = { jobId: "j", snapshotId: "3", at: instant(1), error: `open ${marker}` };
  const abortedVerification = { jobId: "k", reason: marker };
  change("shop_a", { backup: backup && { ...backup, verification, abortedVerification } });
  snapshots = failure("not-found", `stat /${marker}/config: no such file or directory`);
  const read = async (user: string) => [
    await list("shop_a", user),
    await post("shop_a/restore", user),
    await post("shop_a/verify", user),
    await fixture.call(user, "GET", "/shoal/v1/volumes/shop_a"),
  ];
  for (const { text } of await read("admin")) expect(text).toContain(marker);
  for (const { text } of await read("deployer")) expect(text).not.toContain(marker);
});
