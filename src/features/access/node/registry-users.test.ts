/** The built-in registry on loopback, with the tokens of users and a password file. */
import { createHash } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { hashSync } from "bcryptjs";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { fakeBackend } from "../../../api/testing/fake-backend.ts";
import { aFakeState } from "../../../api/testing/fake-state.ts";
import { Passwords } from "../../../image/registry-server/passwords.ts";
import { HostedRegistry } from "../../../image/registry-server/registry.ts";
import { Repositories } from "../../../image/registry-server/repositories.ts";
import { RegistryRoutes } from "../../../image/registry-server/routes.ts";
import { openRegistryServer, type RegistryServer } from "../../../image/registry-server/server.ts";
import { Uploads } from "../../../image/registry-server/uploads.ts";
import { openImageStore } from "../../../image/store/store.ts";
import { findFreePort } from "../../../io/testing/free-port.ts";
import { after } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { silentLog as log } from "../../../lib/log.ts";
import { createTestClock, type TestClock } from "../../../manager/testing/clock.ts";
import { createTestProposer, type TestProposer } from "../../../manager/testing/proposer.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { aCluster } from "../../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { createStore } from "../../../store/store.ts";
import type { Store } from "../../../store/types.ts";
import { controlFeatures } from "../../control-features.ts";
import { AccessControl } from "../backend/access-backend.ts";
import { registryTokenLifetimeMs } from "../backend/registry-tokens.ts";
import { insertStackService } from "../control/testing/stack-rows.ts";
import { findUser } from "../control/users.ts";
import type { AuditEntry } from "../model/audit.ts";
import { createRegistryUsers } from "./registry-users.ts";

const sum = (text: string) => `sha256:${createHash("sha256").update(text).digest("hex")}`;
const mediaType = "application/vnd.oci.image.manifest.v1+json";
const config = {
  mediaType: "application/vnd.oci.image.config.v1+json",
  digest: sum("{}"),
  size: 2,
};
const manifest = JSON.stringify({ schemaVersion: 2, mediaType, config, layers: [] });

let dataRoot: string;
let server: RegistryServer;
let port: number;
let store: Store;
let proposer: TestProposer;
let clock: TestClock;
let audit: Omit<AuditEntry, "Node">[];
let availableBytes: number;
/** `NAME:PASSWORD` by the name of the user. `ci` has the grant build, and `file` is in the password file. */
let logins: Record<string, string>;
let revoke: (name: string) => void;

beforeEach(async () => {
  dataRoot = await mkdtemp("/tmp/shoal-registry-users-");
  [clock, audit, availableBytes, logins] = [createTestClock(), [], 1e9, { file: "file:secret" }];
  store = createStore(controlFeatures);
  proposer = createTestProposer(store, clock);
  const manager = { store, raft: { linearize: async () => {} } };
  const swarm = { manager: () => manager, managerOrNull: () => manager, onManager: () => {} };
  const createBackend = () => fakeBackend(aFakeState());
  const access = new AccessControl({ swarm: swarm as unknown as SwarmNode, clock, createBackend });
  const userAuthority = { certificatePem: "", keyPem: "key", hosts: [] };
  proposer.commit([insertRow("clusters", { ...aCluster(), userAuthority })]);
  for (const [name, grants] of [
    ["ci", ["build"]],
    ["ana", []],
  ] as const) {
    const spec = {
      name,
      role: "deployer",
      stacks: ["shop"],
      shares: [],
      ports: [],
      grants,
    } as const;
    const certificate = { serial: name, fingerprint: name, expiresAt: after(clock.now(), 1e9) };
    proposer.commit([insertRow("users", { id: name, spec, certificates: [certificate] })]);
    const principal = await access.authenticate({ kind: "sign-in", fingerprint: name });
    logins[name] = `${name}:${access.issueRegistryToken(principal)?.token}`;
  }
  revoke = (name) =>
    void proposer.commit([updateRow("users", findUser(store.view(), name), { certificates: [] })]);
  await openServer(access);
});
afterEach(async () => {
  await server.close();
  await rm(dataRoot, { recursive: true, force: true });
});

async function openServer(access: AccessControl): Promise<void> {
  const repositories = new Repositories(dataRoot);
  await repositories.open();
  const refuse = () => Promise.reject(failure("internal", "a registry unpacks nothing"));
  const { blobs } = await openImageStore({
    dataRoot,
    unpack: refuse,
    pack: refuse,
    clock,
    log,
    machine: "x86_64",
  });
  const uploads = new Uploads(dataRoot);
  const nothing = async () => {};
  const swarm = { publish: nothing, untag: nothing, remove: nothing, blob: async () => null };
  const registry = new HostedRegistry({ repositories, blobs, clock, uploads, origin: null, swarm });
  await writeFile(join(dataRoot, "passwords"), `file:${hashSync("secret", 4)}`);
  port = await findFreePort();
  server = await openRegistryServer({
    host: "127.0.0.1",
    port,
    certificate: null,
    passwords: new Passwords(join(dataRoot, "passwords")),
    users: createRegistryUsers({
      access,
      audit: { write: (entry) => void audit.push(entry) },
      host: { readSpace: async () => ({ sizeBytes: 1e9, availableBytes }) },
      repositories,
      view: () => store.view(),
      clock,
    }),
    registry,
    routes: new RegistryRoutes(registry, uploads, blobs),
    clock,
    log,
  });
}

async function send(user: string, method: string, path: string, body?: string) {
  const headers = {
    authorization: `Basic ${btoa(logins[user] ?? user)}`,
    "content-type": mediaType,
  };
  const response = await fetch(`http://127.0.0.1:${port}/v2/${path}`, {
    method,
    headers,
    body: body ?? null,
  });
  return { status: response.status, text: await response.text() };
}

async function push(user: string, name: string) {
  const upload = await send(user, "POST", `${name}/blobs/uploads/?digest=${config.digest}`, "{}");
  return upload.status === 201 ? await send(user, "PUT", `${name}/manifests/1`, manifest) : upload;
}

test("a user pushes, pulls and lists only the repositories of its stacks", async () => {
  expect((await push("file", "crm/web")).status).toBe(201);
  for (const name of ["shop/web", "shop_db"]) expect((await push("ci", name)).status).toBe(201);
  for (const name of ["crm/web", "library/postgres", "shop"]) {
    expect(await push("ci", name)).toEqual({
      status: 403,
      text: expect.stringContaining("DENIED"),
    });
  }
  expect((await send("ana", "GET", "shop/web/manifests/1")).text).toBe(manifest);
  expect((await push("ana", "shop/web")).text).toContain("--grant-add build");
  for (const path of ["manifests/1", `blobs/${config.digest}`, "tags/list"]) {
    expect((await send("ci", "GET", `crm/web/${path}`)).status).toBe(403);
  }
  expect((await send("ci", "DELETE", "crm/web/manifests/1")).status).toBe(403);
  const catalog = JSON.parse((await send("ci", "GET", "_catalog")).text);
  expect(catalog.repositories).toEqual(["shop/web", "shop_db"]);
});

test("the repositories of stack shop_admin are not those of shop", async () => {
  proposer.commit([insertStackService("shop_admin", "a", "busybox")]);
  await push("file", "shop_admin_a");
  expect((await push("ci", "shop_admin_a")).text).toContain("belongs to another stack");
  expect((await send("ci", "GET", "shop_admin_a/manifests/1")).status).toBe(403);
  expect(JSON.parse((await send("ci", "GET", "_catalog")).text).repositories).toEqual([]);
});

test("a user mounts blobs only from its own repositories", async () => {
  const mount = async (from: string) =>
    (await send("ci", "POST", `shop/new/blobs/uploads/?mount=${config.digest}${from}`)).status;
  await push("file", "crm/web");
  expect([await mount("&from=crm/web"), await mount("")]).toEqual([202, 202]);
  await push("ci", "shop/web");
  expect(await mount("&from=shop/web")).toBe(201);
});

test("a token ends with its time and with its certificate, and cannot be altered", async () => {
  const ping = async (login: string) => (await send(login, "GET", "")).status;
  const token = logins["ana"]?.slice("ana:".length) ?? "";
  expect([await ping("ana"), await ping("ci")]).toEqual([200, 200]);
  expect([await ping(`ci:${token}`), await ping(`ci:${token.replace("ana", "ci")}`)]).toEqual([
    401, 401,
  ]);
  revoke("ana");
  expect([await ping("ana"), await ping("ci")]).toEqual([401, 200]);
  clock.jump(registryTokenLifetimeMs);
  expect((await send("ci", "GET", "")).text).toContain("has expired");
});

test("a push stops at the disk's reserve", async () => {
  availableBytes = 1e6;
  expect((await push("ci", "shop/web")).text).toContain("for the swarm");
});

test("pushes and refusals are audited, without the token", async () => {
  await push("ci", "shop/web");
  await push("ci", "crm/web");
  await vi.waitFor(() => expect(audit).toHaveLength(2));
  expect(audit).toMatchObject([
    { User: "ci", Via: "registry", Verb: "push", Stack: "shop", Result: "allowed" },
    { User: "ci", Object: "crm/web", Result: "denied", Missing: "stack" },
  ]);
  expect(JSON.stringify(audit)).not.toContain("shoal-token");
});
