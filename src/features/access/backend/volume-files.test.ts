/** Checks who reads the files of volumes and snapshots through the API. The nodes are faked. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { failure } from "../../../lib/errors.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { currentLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import { aDescription, aNode } from "../../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import type { VolumeFilesRequest } from "../../../wire/volume-files.ts";
import { getBackupOwner } from "../../volumes/control/backups/owner.ts";
import { requireVolume } from "../../volumes/control/lookup.ts";
import type { ManagedVolume } from "../../volumes/model/managed-volume.ts";
import { takeSnapshots } from "../../volumes/model/testing/snapshots.ts";
import { type AccessFixture, marker, openAccessFixture } from "./testing/access-fixture.ts";

let fixture: AccessFixture;
let requests: VolumeFilesRequest[] = [];

const view = () => fixture.store.view();
const get = (user: string, path: string) => fixture.call(user, "GET", `/shoal/v1/volumes/${path}`);
const changeVolume = (name: string, changes: Partial<ManagedVolume>) =>
  fixture.proposer.commit([updateRow("volumes", requireVolume(view(), name), changes)]);
const changeNode = (changes: Partial<Node>) =>
  fixture.proposer.commit([updateRow("nodes", lookUp(view(), "nodes", "w1"), changes)]);

async function* sendContent(path: string) {
  yield Buffer.from("<h");
  if (path === "/broken") throw new Error("aborted");
  yield Buffer.from("1>");
}

beforeAll(async () => {
  fixture = await openAccessFixture({
    // Under the name shop_a, 0 is the stack's own, 1 is another stack's and 2 another swarm's. 3 is of blog_a.
    async listSnapshots(_node, { volumeName }) {
      const own = getBackupOwner(requireVolume(view(), volumeName), view());
      const all = takeSnapshots(
        [own, 0],
        [{ ...own, lineage: "blogs", stack: "blog" }, 1],
        [{ ...own, clusterId: "production" }, 2],
        [own, 3],
      );
      return volumeName === "shop_a" ? all.slice(0, 3) : all.slice(3);
    },
    async requestFiles(_node, request) {
      requests.push(request);
      if (request.path === "/error") throw failure("failed-precondition", marker);
      return { sizeBytes: 4, chunks: sendContent(request.path) };
    },
  });
});
afterAll(() => fixture.close());

beforeEach(async () => {
  fixture.reset();
  changeNode({ description: aDescription({ hostname: "w1", featureLevel: currentLevel }) });
  const Data = btoa("RESTIC_REPOSITORY=/repo\nRESTIC_PASSWORD=b");
  await fixture.call("root", "POST", "/secrets/create", { Name: "offsite", Data });
  for (const stack of ["shop", "blog"]) {
    const labels = { "shoal.backup": "offsite" };
    changeVolume(`${stack}_a`, { stack, labels, state: "ready", nodeId: "w1", nodeName: "w1" });
  }
  requests = [];
  fixture.audit.length = 0;
});

test.for<[string, string, string, number, string]>([
  ["viewer", "shop_a", "", 403, "denied"],
  ["viewer", "shop_a", "00000000", 403, "denied"],
  ["operator", "shop_a", "", 403, "denied"],
  ["deployer", "shop_a", "", 200, "allowed"],
  ["deployer", "shop_a", "00000000", 200, "allowed"],
  ["deployer", "shop_a", "11111111", 404, "failed"],
  ["deployer", "shop_a", "22222222", 404, "failed"],
  ["deployer", "shop_a", "33333333", 404, "failed"],
  ["deployer", "shop_a", "latest", 400, "failed"],
  ["deployer", "blog_a", "", 404, "denied"],
  ["deployer", "blog_a", "33333333", 404, "denied"],
  ["admin", "shop_a", "33333333", 404, "failed"],
  ["admin", "blog_a", "33333333", 200, "allowed"],
])("the %s reads %s at snapshot %j with status %i", async ([User, name, id, status, Result]) => {
  for (const route of ["files", "file"]) {
    expect(await get(User, `${name}/${route}?path=/a&snapshot=${id}`)).toMatchObject({ status });
    expect(requests.splice(0)).toHaveLength(status === 200 ? 1 : 0);
    expect(fixture.audit.splice(0)).toMatchObject([{ User, Verb: "export", Object: name, Result }]);
  }
});

test("another stack's volume looks like one that does not exist", async () => {
  const { text } = await get("deployer", "blog_z/files");
  expect((await get("deployer", "blog_a/files")).text).toBe(text.replace("blog_z", "blog_a"));
});

test("a shared volume reveals its current files, and not its snapshots", async () => {
  const user = lookUp(view(), "users", "deployer");
  fixture.proposer.commit([
    updateRow("users", user, { spec: { ...user.spec, shares: ["volume:blog_a"] } }),
  ]);
  expect((await get("deployer", "blog_a/files")).status).toBe(200);
  expect((await get("deployer", "blog_a/files?snapshot=33333333")).status).toBe(403);
});

test("a deployer reads no volume that it could not mount", async () => {
  fixture.proposer.commit([insertRow("nodes", aNode("m1", { role: "manager" }))]);
  changeVolume("shop_a", { nodeId: "m1" });
  expect((await get("deployer", "shop_a/files")).text).toContain("grant managers");
  changeVolume("blog_a", { stack: "shop" });
  expect((await get("deployer", "blog_a/files")).status).toBe(403);
});

test("only an admin reads the errors of a repository", async () => {
  const path = "shop_a/file?path=error&snapshot=00000000";
  expect((await get("admin", path)).text).toContain(marker);
  expect((await get("deployer", path)).text).toMatch(/failed: the details .* admin"/);
});

test.for<[string, Partial<Node>]>([
  ["the node is down", { state: "down" }],
  ["the node runs an earlier release", { description: aDescription({ featureLevel: 15 }) }],
])("the error says that %s", async ([reason, changes]) => {
  changeNode(changes);
  expect((await get("deployer", "shop_a/files")).text).toContain(reason);
});

test.for(["path=%00", `path=${"a".repeat(4_097)}`, "length=0", "length=x"])(
  "invalid query %#",
  async (query) => {
    expect((await get("admin", `shop_a/file?${query}`)).status).toBe(400);
  },
);

test("a file is an attachment, and its name stays text", async () => {
  const path = "/\"'\r\n<ü>.html";
  const query = new URLSearchParams({ path: `../../a/..${path}`, snapshot: "00000000" });
  const response = await fixture.open("deployer", "GET", `/shoal/v1/volumes/shop_a/file?${query}`);
  expect(response.resume().headers).toMatchObject({
    "content-type": "application/octet-stream",
    "content-disposition": `attachment; filename="_______.html"; filename*=UTF-8''%22%27%0D%0A%3C%C3%BC%3E.html`,
    "x-content-type-options": "nosniff",
  });
  expect(requests).toMatchObject([{ path, origin: { id: "0".repeat(64) } }]);
  expect(fixture.audit).toMatchObject([{ Stack: "shop", Path: path, Snapshot: "00000000" }]);
});

test("a download that breaks off fails for the client", async () => {
  await expect(get("deployer", "shop_a/file?path=broken")).rejects.toThrow("aborted");
});
