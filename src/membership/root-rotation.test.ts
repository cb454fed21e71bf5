/**
 * Tests root certificate rotation in a running swarm: no node loses its session, and nodes that
 * were offline can return.
 */
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { afterEach, expect, test } from "vitest";
import { certificateAuthority, createNodeKey, parseValidity } from "../io/cluster/certificates.ts";
import { requestRenewal } from "../io/cluster/client.ts";
import { systemClock } from "../io/host/system-clock.ts";
import { systemRandom } from "../io/host/system-random.ts";
import { planRootChange, rotationWarnings } from "../manager/ca/root-rotation.ts";
import { requireCluster } from "../manager/common/lookup.ts";
import { commit } from "../manager/control/commit.ts";
import { updateCluster } from "../manager/control/swarm.ts";
import type { ExternalCa, RootCa } from "../model/cluster.ts";
import type { SwarmNode } from "./swarm-node.ts";
import { eventually, LoopbackNodes } from "./testing/loopback-nodes.ts";

const nodes = new LoopbackNodes();
const closers: (() => void)[] = [];
/** The root that the external CA is about to certify. */
const next = { pem: "" };
afterEach(async () => {
  await nodes.close();
  for (const close of closers.splice(0)) close();
});

const viewOf = (node: SwarmNode) => node.manager().store.view();
const clusterOf = (node: SwarmNode) => requireCluster(viewOf(node));
const noTokens = { workerToken: false, managerToken: false, unlockKey: false };

/** Runs `docker swarm ca --rotate` on `node`, with a generated or a specified root. */
async function rotate(
  node: SwarmNode,
  given = { certificatePem: "", keyPem: "" },
  externalCas: readonly ExternalCa[] = [],
  nodeCertExpiryNs?: number,
): Promise<void> {
  await node.manager().raft.linearize();
  const cluster = clusterOf(node);
  const forceRotate = (cluster.spec.forceRotate ?? 0) + (given.certificatePem === "" ? 1 : 0);
  const now = systemClock.now();
  const spec = { ...cluster.spec, forceRotate, externalCas };
  const root = await planRootChange(cluster, spec, given, node.manager().authority, now);
  if (nodeCertExpiryNs !== undefined) {
    // This is shorter than the swarm's settings allow.
    const { meta, ...row } = cluster;
    const changed = { ...row, ...root, spec: { ...spec, nodeCertExpiryNs } };
    const put = { table: "clusters", kind: "put", row: changed, expect: meta.version } as const;
    await node.manager().raft.propose([[put]]);
    return;
  }
  await commit(
    node.manager().raft,
    updateCluster(viewOf(node), cluster.meta.version, spec, noTokens, systemRandom, root),
    "default",
  );
}

function sessionsOf(node: SwarmNode): readonly string[] {
  return (node.manager().dispatcher()?.sessions() ?? []).map(({ session }) => session).sort();
}

test("all nodes get certificates from the new root over their existing sessions", async () => {
  const roots = [
    await nodes.tempDirectory(),
    await nodes.tempDirectory(),
    await nodes.tempDirectory(),
  ];
  const [first, second, worker] = roots.map((root) => nodes.open(root)) as [
    SwarmNode,
    SwarmNode,
    SwarmNode,
  ];
  const address = await nodes.init(first);
  const before = clusterOf(first);
  await nodes.join(second, before.joinTokens.manager, address);
  await nodes.join(worker, before.joinTokens.worker, address);
  await eventually("three sessions", () => sessionsOf(first).length === 3);
  nodes.sessionEndReasons.length = 0;

  await rotate(first);
  await eventually(
    "the root is another",
    () => clusterOf(first).rootCa.digest !== before.rootCa.digest,
  );
  const after = clusterOf(first);
  expect(after.nextRoot).toBeNull();
  expect(after.joinTokens.worker.split("-")[2]).toBe(after.rootCa.digest);
  await eventually("all trust it", () =>
    [first, second, worker].every((node) => node.identity().caPem === after.rootCa.certificatePem),
  );
  // On a busy host a heartbeat may be late. Nothing else may close a session.
  expect(nodes.sessionEndReasons.filter((reason) => !reason.includes("heartbeat"))).toEqual([]);

  // An old token pins the old root. A new token works, and so do restarts.
  const late = nodes.open(await nodes.tempDirectory());
  await expect(nodes.join(late, before.joinTokens.worker, address)).rejects.toThrow(
    "remote CA does not match fingerprint",
  );
  await nodes.join(late, after.joinTokens.worker, address);
  await worker.stop();
  const again = nodes.open(roots[2] ?? "");
  await again.resume();
  await eventually("the worker is back", () => sessionsOf(first).length === 4);
}, 90_000);

test("a node that was offline during rotations returns with its own key, but a forged certificate from the old root is rejected", async () => {
  const roots = [await nodes.tempDirectory(), await nodes.tempDirectory()];
  const [first, worker] = roots.map((root) => nodes.open(root)) as [SwarmNode, SwarmNode];
  const address = await nodes.init(first);
  const before = clusterOf(first);
  await nodes.join(worker, before.joinTokens.worker, address);
  const saved = { ...worker.state() };
  await worker.stop();
  // Write the row as earlier releases did, without the root's key digest.
  const { meta, ...row } = clusterOf(first);
  const { keyDigest: _, ...rootCa } = row.rootCa;
  await first
    .manager()
    .raft.propose([
      [{ table: "clusters", kind: "put", row: { ...row, rootCa }, expect: meta.version }],
    ]);
  await eventually("it is disconnected", () =>
    [...viewOf(first).table("nodes").all()].some(({ state }) => state === "disconnected"),
  );
  for (const _ of [1, 2]) {
    const { digest } = clusterOf(first).rootCa;
    await rotate(first);
    await eventually("the root is another", () => clusterOf(first).rootCa.digest !== digest);
    await eventually(
      "this node trusts it",
      () => first.identity().caPem === clusterOf(first).rootCa.certificatePem,
    );
  }
  expect(rotationWarnings(viewOf(first), systemClock.now()).join()).toContain(
    "node test missed a rotation",
  );

  // An attacker with the old root's key can forge a certificate for the offline node, but does not
  // have that node's key.
  const { csrPem, keyPem } = await createNodeKey();
  const { nodeId = "", clusterId = "" } = saved;
  const forged = await certificateAuthority.sign(
    ...([before.rootCa, csrPem, { nodeId, clusterId, role: "worker" }] as const),
    ...([86_400_000, systemClock.now()] as const),
  );
  const identity = { caPem: before.rootCa.certificatePem, certificatePem: forged, keyPem };
  await expect(requestRenewal(address, identity, csrPem)).rejects.toThrow(
    "a certificate of this cluster is needed",
  );

  const again = nodes.open(roots[1] ?? "");
  await again.resume();
  await eventually("it is back", () => sessionsOf(first).length === 2);
  await eventually(
    "it trusts the root",
    () => again.identity().caPem === clusterOf(first).rootCa.certificatePem,
  );
  expect(rotationWarnings(viewOf(first), systemClock.now())).toEqual([]);
}, 90_000);

/**
 * Starts a CFSSL server that signs for `root`, and returns its URL. The requested profiles are
 * added to `profiles`.
 */
async function cfssl(root: RootCa, profiles: string[]): Promise<string> {
  const { sign, crossSign } = certificateAuthority;
  const { csrPem, keyPem } = await createNodeKey();
  const itself = { nodeId: "localhost", clusterId: "outside", role: "worker" } as const;
  const now = systemClock.now();
  const server = createServer(
    {
      key: keyPem,
      cert: await sign(root, csrPem, itself, 3_600_000, now),
      requestCert: true,
      rejectUnauthorized: false,
    },
    async (request, response) => {
      if (request.method !== "POST") {
        response.writeHead(405).end();
        return;
      }
      const asked = JSON.parse(await text(request));
      profiles.push(asked.profile ?? "");
      const csr: string = asked.certificate_request;
      const [name] = asked.subject.names ?? [];
      const subject = {
        nodeId: asked.subject.CN,
        clusterId: name?.O ?? "",
        role: name?.OU === "swarm-manager" ? "manager" : "worker",
      } as const;
      const certificate =
        asked.profile === "CA"
          ? await crossSign(root, { ...root, certificatePem: next.pem })
          : await sign(root, csr, subject, 86_400_000, now);
      const result = { certificate };
      response.end(JSON.stringify({ success: true, result, errors: [], messages: [] }));
    },
  );
  closers.push(() => void server.close());
  await new Promise<void>((resolve) => server.listen(0, "localhost", resolve));
  return `https://localhost:${(server.address() as AddressInfo).port}/api/v1/cfssl/sign`;
}

test("an external CA signs for the swarm, which can then rotate back to a root whose key the managers hold", async () => {
  const first = nodes.open(await nodes.tempDirectory());
  const address = await nodes.init(first);
  const outside = await certificateAuthority.createRoot(systemClock.now());
  const given = { certificatePem: outside.certificatePem, keyPem: "" };
  const external = { options: {}, certificatePem: outside.certificatePem };
  await expect(rotate(first, given)).rejects.toThrow(
    "reachable external CA corresponding to the desired",
  );
  const nobody = { ...external, url: "https://localhost:1/" };
  await expect(rotate(first, given, [nobody])).rejects.toThrow("ECONNREFUSED");
  const profiles: string[] = [];
  const url = await cfssl(outside, profiles);
  await rotate(first, given, [nobody, { ...external, url }]);
  await eventually("it has its place", () => clusterOf(first).rootCa.digest === outside.digest);
  expect(clusterOf(first).rootCa.keyPem).toBe("");
  const worker = nodes.open(await nodes.tempDirectory());
  await nodes.join(worker, clusterOf(first).joinTokens.worker, address);
  expect(profiles.length).toBeGreaterThanOrEqual(2);
  await expect(rotate(first)).rejects.toThrow("corresponding to the current CA certificate");

  const own = await certificateAuthority.createRoot(systemClock.now());
  next.pem = own.certificatePem;
  await rotate(first, own, [{ ...external, url }]);
  await eventually("the own root is back", () => clusterOf(first).rootCa.digest === own.digest);
  expect(profiles).toContain("CA");
  await eventually("both trust it", () =>
    [first, worker].every((node) => node.identity().caPem === own.certificatePem),
  );
}, 90_000);

test("after being offline until its certificate expired, a member recovers automatically, and a replaced key stays out", async () => {
  const roots = [await nodes.tempDirectory(), await nodes.tempDirectory()];
  const [manager, worker] = roots.map((root) => nodes.open(root)) as [SwarmNode, SwarmNode];
  const address = await nodes.init(manager);
  await nodes.join(worker, clusterOf(manager).joinTokens.worker, address);
  const day = 86_400_000;
  const ends = () =>
    [manager, worker].map((node) => parseValidity(node.identity().certificatePem).until);
  const replaced = worker.identity();
  await rotate(manager, undefined, undefined, 8e9);
  await eventually("both have short certificates", () =>
    ends().every((end) => end < systemClock.now() + day),
  );
  await eventually("the rotation has finished", () => clusterOf(manager).nextRoot === null);
  const end = Math.max(...ends());
  const nodeId = worker.state()?.nodeId;
  await Promise.all([manager.stop(), worker.stop()]);
  await eventually("they have expired", () => systemClock.now() > end + 1_000);

  const again = roots.map((root) => nodes.open(root)) as [SwarmNode, SwarmNode];
  await again[1].resume();
  expect(again[1].local()).toMatchObject({
    state: "error",
    error: expect.stringContaining("renews its certificate as soon as it reaches a manager"),
  });
  await again[0].resume();
  await eventually("both are back", () => {
    const isActive = again.every((node) => node.local().state === "active");
    return isActive && sessionsOf(again[0]).length === 2;
  });
  expect(again[1].state()?.nodeId).toBe(nodeId);
  const stolen = { ...replaced, caPem: again[0].identity().caPem };
  await expect(requestRenewal(address, stolen, (await createNodeKey()).csrPem)).rejects.toThrow(
    "a certificate of this cluster is needed",
  );
}, 90_000);
