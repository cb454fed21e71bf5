/** A deployer's images and builds, on a real image store. */
import { createHash } from "node:crypto";
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { Readable } from "node:stream";
import { gunzipSync, gzipSync } from "node:zlib";
import { packTar } from "modern-tar";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { readBuildQuery } from "../../../api/convert/build-request.ts";
import { parseQuery } from "../../../api/request.ts";
import { fakeBackend } from "../../../api/testing/fake-backend.ts";
import { aFakeState } from "../../../api/testing/fake-state.ts";
import type { Backend } from "../../../backend/backend.ts";
import type { BuildRequest, BuiltImage } from "../../../backend/builds.ts";
import { PeerBlobs } from "../../../image/store/content/peer-blobs.ts";
import { openImageStore } from "../../../image/store/store.ts";
import { systemClock } from "../../../io/host/system-clock.ts";
import { present } from "../../../lib/assert.ts";
import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import { createTestProposer, type TestProposer } from "../../../manager/testing/proposer.ts";
import { projectLabel } from "../../../model/image.ts";
import { aNode } from "../../../model/testing/rows.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import { insertRow } from "../../../store/actions.ts";
import { createStore } from "../../../store/store.ts";
import { controlFeatures } from "../../control-features.ts";
import { insertStackService } from "../control/testing/stack-rows.ts";
import type { UserSpec } from "../model/user.ts";
import { restrictBackend } from "./restricted-backend.ts";

const gibibyte = 1024 ** 3;
const rights = { role: "deployer", shares: [], ports: [], grants: ["build"] } as const;
const ci: UserSpec = { ...rights, name: "ci", stacks: ["shop"] };
const { signal } = new AbortController();

let root: string;
let store: ImageStore;
let proposer: TestProposer;
let connect: (user: UserSpec) => Backend;
let user: Backend;
let space: { sizeBytes: number; availableBytes: number };
let retained: Set<string>;
let calls: { pulls: object[]; pushes: object[]; builds: BuildRequest[] };
/** The ID of `crm_web:1`, which belongs to another stack. */
let foreignId: string;

const sum = (bytes: Uint8Array | string) =>
  `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
const toFile = (name: string, body: Uint8Array | string) => {
  const bytes = Buffer.from(body);
  return { header: { name, size: bytes.length, type: "file" as const }, body: bytes };
};
const toLayer = (text: string) =>
  packTar([{ ...toFile("a", text), header: { ...toFile("a", text).header, mtime: new Date(0) } }]);

/** Each image has one layer with its `text`. `sent` replaces the content of that layer's file. */
async function toArchive(
  ...images: { tags: string[]; text: string; sent?: Uint8Array; project?: string }[]
) {
  const files = [];
  const manifest = [];
  for (const [index, { tags, text, sent, project }] of images.entries()) {
    const layer = await toLayer(text);
    const rootfs = { type: "layers", diff_ids: [sum(layer)] };
    const config = project && { Labels: { [projectLabel]: project } };
    files.push(
      toFile(
        `${index}.json`,
        JSON.stringify({ os: "linux", architecture: "amd64", rootfs, config }),
      ),
    );
    files.push(toFile(`${index}.tar`, sent ?? layer));
    manifest.push({ Config: `${index}.json`, RepoTags: tags, Layers: [`${index}.tar`] });
  }
  return await packTar([...files, toFile("manifest.json", JSON.stringify(manifest))]);
}

const collect = <T>(items: AsyncIterable<T>): Promise<T[]> => Readable.from(items).toArray();
const load = (images: Pick<Backend["images"], "load">, archive: Uint8Array) =>
  collect(images.load(Readable.from([archive])));
const add = async (images: Pick<Backend["images"], "load">, tag: string, text = tag) =>
  await load(images, await toArchive({ tags: [tag], text }));
const listTags = async (images: Pick<Backend["images"], "list">) =>
  (await images.list()).flatMap(({ tags }) => tags).sort();

beforeEach(async () => {
  root = await mkdtemp("/tmp/shoal-user-images-");
  store = await openImageStore({
    dataRoot: root,
    async unpack(archive, _diffId, destination) {
      const bytes = await readFile(archive);
      const plain = bytes[0] === 0x1f ? gunzipSync(bytes) : bytes;
      await mkdir(destination, { recursive: true });
      return { diffId: sum(plain), bytes: plain.length };
    },
    pack: () => Promise.reject(failure("internal", "every layer has its blob")),
    clock: systemClock,
    log: silentLog,
    machine: "x86_64",
  });
  const rows = createStore(controlFeatures);
  proposer = createTestProposer(rows, createTestClock());
  space = { sizeBytes: 100 * gibibyte, availableBytes: 50 * gibibyte };
  retained = new Set();
  calls = { pulls: [], pushes: [], builds: [] };
  const fake = fakeBackend(aFakeState());
  const backend: Backend = {
    ...fake,
    images: store,
    listRetainedImages: async () => retained,
    registry: {
      ...fake.registry,
      async *pull(request) {
        calls.pulls.push(request);
        if (request.name !== "postgres") throw failure("not-found", "pull access denied");
        request.withoutName?.("pulled");
        yield { id: "", status: "Downloaded", current: null, total: null };
      },
      async *push(request) {
        calls.pushes.push(request);
        yield { tag: "1", digest: sum(""), size: 1 };
      },
    },
    builds: {
      ...fake.builds,
      async build(request) {
        calls.builds.push(request);
        return { imageId: "built" };
      },
    },
  };
  const host = {
    listRegistryHosts: () => ["registry.test"],
    readSpace: async () => space,
    measure: (ids: ReadonlySet<string>) => store.totalLayerBytes(ids),
    markCollectable: (tag: string) => store.collection.noteUse(tag),
  };
  const access = { host, issueToken: () => "shoal-token.new" };
  connect = (spec) => restrictBackend(backend, spec, () => rows.view(), access);
  user = connect(ci);
  for (const tag of ["postgres:17", "crm_web:1", "shoal-source:abc"]) await add(store, tag);
  foreignId = (await store.get("crm_web:1")).id;
});
afterEach(async () => {
  // This waits for the store's earlier writes.
  await store.collection.save();
  await rm(root, { recursive: true, force: true });
});

const foreignReferences = () => [
  "crm_web:1",
  "shoal-source:abc",
  foreignId,
  foreignId.slice(7, 19),
  `shop_web@${foreignId}`,
  `shop_web:1@${foreignId}`,
  `postgres@${foreignId}`,
];

test("loads, lists, tags, saves and removes the names of its stacks", async () => {
  await load(user.images, gzipSync(await toArchive({ tags: ["shop_web:1"], text: "web" })));
  await user.images.tag("shop_web:1", "registry.test/shop/web:1");
  await user.images.tag("postgres:17", "shop_db:1");
  expect(await listTags(user.images)).toEqual([
    "registry.test/shop/web:1",
    "shop_db:1",
    "shop_web:1",
  ]);
  expect((await user.images.get("shop_db:1")).tags).toEqual(["shop_db:1"]);
  const saved = Buffer.concat(await collect(user.images.save(["shop_db"], null)));
  expect(saved.toString()).toContain('"RepoTags":["shop_db:1"]');
  for (const { id } of await user.images.list()) {
    await user.images.remove(id, { force: true, prune: true });
  }
  expect(await listTags(store)).toEqual(["crm_web:1", "postgres:17", "shoal-source:abc"]);
});

test.each([[["postgres:17"]], [["shop_b:1", "crm_web:1"]], [["shoal-source:x"]], [[]]])(
  "an archive with the names %j stores nothing",
  async (tags) => {
    const before = await store.list();
    const archive = await toArchive({ tags: ["shop_a:1"], text: "a" }, { tags, text: "b" });
    await expect(load(user.images, archive)).rejects.toThrow("permission denied");
    expect(await store.list()).toEqual(before);
  },
);

test("an archive cannot claim a layer whose content it lacks", async () => {
  const sent = await toLayer("other");
  const archive = await toArchive({ tags: ["shop_a:1"], text: "crm_web:1", sent });
  await expect(load(user.images, archive)).rejects.toThrow("does not match");
  expect(await listTags(user.images)).toEqual([]);
});

test("an archive does not replace the blobs of an image that exists", async () => {
  const readBlobs = async () => {
    const contents = await store.contents("postgres:17");
    contents.release();
    return contents.layers;
  };
  const before = await readBlobs();
  const sent = gzipSync(await toLayer("postgres:17"));
  await load(user.images, await toArchive({ tags: ["shop_db:1"], text: "postgres:17", sent }));
  expect(await readBlobs()).toEqual(before);
});

test("another stack's image cannot be read or changed under any reference", async () => {
  await add(user.images, "shop_web:1");
  for (const reference of foreignReferences()) {
    const attempts = [
      () => user.images.get(reference),
      () => user.images.history(reference, null),
      () => user.images.tag(reference, "shop_copy:1"),
      () => collect(user.images.save([reference], null)),
      () => user.images.remove(reference, { force: true, prune: true }),
    ];
    for (const attempt of attempts)
      await expect(attempt(), reference).rejects.toThrow("No such image");
  }
  await expect(user.images.tag("shop_web:1", "postgres:17")).rejects.toThrow("permission denied");
  const removal = user.images.remove("postgres:17", { force: true, prune: true });
  await expect(removal).rejects.toThrow("No such image");
});

test("imports only under a name of its stacks", async () => {
  const importAs = async (reference: string | null) => {
    const options = { reference, changes: [], message: "", platform: null };
    return await user.images.importRoot(Readable.from([gzipSync(await toLayer("x"))]), options);
  };
  for (const name of [null, "postgres:17"]) await expect(importAs(name)).rejects.toThrow("denied");
  await importAs("shop/base");
  expect(await listTags(user.images)).toEqual(["shop/base:latest"]);
});

test("keeps an image that a service uses, and lets a replaced one be collected", async () => {
  await add(user.images, "shop_web:1");
  const { id } = await store.get("shop_web:1");
  retained.add(id);
  const removal = user.images.remove("shop_web:1", { force: true, prune: true });
  await expect(removal).rejects.toThrow("a service or one of its revisions uses");
  await add(user.images, "shop_web:1", "next");
  const round = store.collection.beginRound();
  round.end();
  expect(round.images.find((image) => image.id === id)).toMatchObject({
    origin: "deployed",
    hasTag: false,
  });
});

test("stops at the disk's reserve, whatever the compression, and at the user's share", async () => {
  const text = "0".repeat(20 * 1024 ** 2);
  const archive = await toArchive({
    tags: ["shop_a:1"],
    text,
    sent: gzipSync(await toLayer(text)),
  });
  space.availableBytes = 3 * gibibyte + 1024 ** 2;
  await expect(load(user.images, archive)).rejects.toThrow("keeps 3072 MiB for the swarm");
  space = { sizeBytes: 64 * 1024 ** 2, availableBytes: 64 * 1024 ** 2 };
  await load(user.images, archive);
  await expect(add(user.images, "shop_b:1")).rejects.toThrow("remove some with `docker image rm`");
  await user.images.remove("shop_a:1", { force: false, prune: true });
  expect(await add(user.images, "shop_b:1")).toEqual(["Loaded image: shop_b:1"]);
});

test("pushes its own names, to the built-in registry with its own token", async () => {
  const push = (name: string) =>
    collect(user.registry.push({ name, tag: "1", credentials: null, signal }));
  await expect(push("registry.test/crm/web")).rejects.toThrow("permission denied");
  for (const name of ["registry.test/shop/web", "shop/web"]) await push(name);
  expect(calls.pushes).toMatchObject([
    { credentials: { username: "ci", password: "shoal-token.new" } },
    { credentials: null },
  ]);
});

test("a lookup reveals no ID of a stack that supplies its own images", async () => {
  const spec = { ...rights, name: "crm", stacks: ["crm"] };
  const find = (name: string) => user.registry.findLocal(name, "any", signal);
  expect(await find("crm_web:1")).toBeNull();
  proposer.commit([insertRow("users", { id: "crm", spec, certificates: [] })]);
  for (const name of ["crm_web:1", "sha256:a"])
    await expect(find(name)).rejects.toThrow("No such image");
});

describe("an image that the swarm has built", () => {
  /** Stores it without a name, as a restore does, and then names it as a copy between nodes does. */
  async function addBuilt(stack: string, repository: string) {
    const [line] = await load(
      store,
      await toArchive({ tags: [], text: repository, project: stack }),
    );
    const id = line?.split(" ").at(-1) ?? "";
    const peers = new PeerBlobs(store, createTestClock());
    const { digest, source } = present(await peers.openLocally(id), "the image is stored");
    const name = `${repository}@${digest}`;
    await collect(store.pull(name, source, { platform: null, signal, isOwn: true }));
    return { id, name, pin: `${repository}@${id}` };
  }
  const listNames = async () => (await user.images.list()).flatMap(({ digests }) => digests);

  test.each([
    ["shop_admin", "shop_admin_a", true],
    ["shop_admin", "shop_admin_files.conf", false],
    ["shop_admin", "shop_alias", true],
    ["Shop", "shop_files.conf", false],
    ["library", "library_web", false],
  ])("for %s is hidden as %s (the stack exists: %s)", async (stack, repository, exists) => {
    const { id, name, pin } = await addBuilt(stack, repository);
    if (exists) proposer.commit([insertStackService(stack, "a", "busybox")]);
    const query = readBuildQuery(parseQuery("/build?t=shop_x"), "", {
      cpus: 2,
      cgroupVersion: "2",
    });
    await user.builds.build({ ...query, context: Readable.from([]), signal }, async () => {});
    expect(await user.images.list()).toEqual([]);
    for (const reference of [name, pin, id]) {
      const attempts = [
        () => user.images.get(reference),
        () => user.images.history(reference, null),
        () => user.images.tag(reference, "shop_copy:1"),
        () => collect(user.images.save([reference], null)),
        () => user.images.remove(reference, { force: true, prune: true }),
        () => calls.builds[0]?.resolveImage?.(reference, null, signal),
      ];
      for (const attempt of attempts)
        await expect(attempt(), reference).rejects.toThrow("No such image");
    }
  });

  test("for shop stays its own, unless shop_admin uses the repository", async () => {
    const [own, labelled] = [
      await addBuilt("shop", "shop_admin_panel"),
      await addBuilt("shop", "shop_admin_a"),
    ];
    proposer.commit([insertStackService("shop_admin", "a", labelled.pin)]);
    expect(await listNames()).toEqual([own.name]);
  });

  async function addDeployed() {
    const built = await addBuilt("shop", "shop_web");
    await store.collection.addSourceKeys(built.id, ["one", "two"], true);
    return built;
  }

  test.each(["id", "name", "pin"] as const)(
    "is deleted by its %s, unless a service needs it",
    async (kind) => {
      const built = await addDeployed();
      const remove = (force: boolean) => user.images.remove(built[kind], { force, prune: true });
      proposer.commit([insertStackService("crm", "web", built.pin)]);
      retained.add(built.id);
      await expect(remove(true)).rejects.toThrow("a service or one of its revisions uses");
      proposer.commit([insertStackService("shop", "web", built.pin)]);
      await expect(remove(true)).rejects.toThrow("- service shop_web uses the image");
      expect(await listNames()).toEqual([built.name]);
      retained.clear();
      expect(await remove(false)).toContainEqual({ deleted: built.id });
      expect(await listTags(store)).toEqual(["crm_web:1", "postgres:17", "shoal-source:abc"]);
    },
  );

  test("keeps its source tags while an admin's tag keeps it", async () => {
    const { id } = await addDeployed();
    await store.tag(id, "kept:1");
    await user.images.remove(id, { force: true, prune: true });
    expect((await store.get(id)).tags).toHaveLength(3);
  });

  test("does not count toward the share, unless the user tags it", async () => {
    const { id } = await addDeployed();
    space.sizeBytes = 4;
    await user.images.tag(id, "shop_web:1");
    const refusal = (text: string) => expect(add(user.images, "shop_b:1")).rejects.toThrow(text);
    await refusal("`docker image rm`, such as shop_web:1");
    retained.add(id);
    await refusal("services or their revisions use all of them");
    await store.remove("shop_web:1", { force: false, prune: false });
    await addDeployed();
    expect(await listNames()).toHaveLength(1);
    expect(await add(user.images, "shop_b:1")).toEqual(["Loaded image: shop_b:1"]);
  });

  test("can be shared by an admin's tag", async () => {
    const { id } = await addBuilt("shop_admin", "shop_admin_a");
    proposer.commit([insertStackService("shop_admin", "a", "busybox")]);
    for (const tag of ["shop_admin_a:kept", "shop_base:1"]) await store.tag(id, tag);
    expect(await listTags(user.images)).toEqual(["shop_base:1"]);
    expect((await user.images.get("shop_base:1")).digests).toEqual([]);
  });

  test("cannot be shadowed by a name that its stack may use", async () => {
    await add(user.images, "shop_web:1");
    proposer.commit([insertStackService("shop_admin", "a", "busybox")]);
    const name = "shop_admin_a";
    for (const attempt of [
      () => add(user.images, `${name}:1`),
      () => user.images.tag("shop_web:1", name),
      () => collect(user.registry.push({ name, tag: "1", credentials: null, signal })),
    ])
      await expect(attempt()).rejects.toThrow("its name belongs to another stack");
  });

  test("is not imitated by a label, which neither gives an image away nor hides it", async () => {
    const other = connect({ ...ci, name: "other", stacks: ["blog"] });
    proposer.commit([insertStackService("blog", "a", "busybox")]);
    for (const project of ["blog", "shop_api"])
      await load(
        user.images,
        await toArchive({ tags: [`shop_api_web:${project}`], text: "", project }),
      );
    await addBuilt("blog", "shop_copy");
    expect(await listTags(user.images)).toEqual(["shop_api_web:blog", "shop_api_web:shop_api"]);
    expect(await other.images.list()).toEqual([]);
  });
});

describe("a build", () => {
  const build = (query: string, changes: Partial<BuildRequest> = {}, backend = user) => {
    const options = readBuildQuery(parseQuery(`/build?${query}`), "", {
      cpus: 2,
      cgroupVersion: "2",
    });
    const request = { ...options, context: Readable.from([]), signal, ...changes };
    return backend.builds.build(request, async () => {});
  };

  test("is confined to the stack of its name", async () => {
    await build(
      "t=shop_web:1&networkmode=none&memory=100000000&shmsize=1000000&extrahosts=a:192.0.2.1",
    );
    expect(calls.builds[0]?.confinement).toEqual({
      scope: "shop",
      allowsHostNetwork: false,
      userNamespace: { stack: "shop", isRequired: false },
    });
  });

  test.each([
    ["", "add --tag STACK_NAME"],
    ["t=shop_web&t=postgres:17", "postgres:17: its name must be"],
    ["t=shop_web&networkmode=host", "--network host"],
    ["t=shop_web&networkmode=crm_default", "--network crm_default"],
    ["t=shop_web&cgroupparent=a", "--cgroup-parent"],
    ['t=shop_web&securityopt=["seccomp=unconfined"]', "--security-opt"],
    ["t=shop_web&cpushares=9999", "swap and CPUs"],
    ["t=shop_web&memory=100000000&memswap=-1", "swap and CPUs"],
    ['t=shop_web&ulimits=[{"Name":"rtprio","Soft":9,"Hard":9}]', "the grant priority"],
    ["t=shop_web&rm=0", "--rm=false"],
  ])("with the options %j is refused", async (query, message) => {
    await expect(build(query)).rejects.toThrow(message);
    expect(calls.builds).toEqual([]);
  });

  test("needs the grant build, and the grant managers if there are workers", async () => {
    const as = (...grants: string[]) => build("t=shop_web", {}, connect({ ...ci, grants }));
    await expect(as()).rejects.toThrow("--grant-add build");
    proposer.commit([insertRow("nodes", aNode("w1"))]);
    await expect(as("build")).rejects.toThrow("--grant-add managers");
    expect(await as("build", "managers")).toEqual({ imageId: "built" });
  });

  test("finds base images and its own, but none of another stack, and pulls without a tag", async () => {
    await add(user.images, "shop_web:1");
    await build("t=shop_web");
    await build("t=shop_web&pull=1");
    const resolve = (name: string, index = 0) =>
      calls.builds[index]?.resolveImage?.(name, null, signal);
    for (const name of ["postgres:17", "shop_web:1"]) {
      expect(await resolve(name)).toBe((await store.get(name)).id);
    }
    for (const name of [...foreignReferences(), foreignId.slice(7, 9)]) {
      await expect(resolve(name), name).rejects.toThrow(/No such image|access denied/);
    }
    expect(await resolve("postgres:17", 1)).toBe("pulled");
  });

  test("cannot name its result otherwise when it is exported", async () => {
    await build("t=shop_web", { take: async (image) => void (await image.name("postgres:17")) });
    const image = { name: async (tag: string) => tag } as BuiltImage;
    await expect(calls.builds[0]?.take?.(image)).rejects.toThrow("permission denied");
  });
});
