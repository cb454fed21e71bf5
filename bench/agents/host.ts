/**
 * A process that runs many agents, each with its own certificate and session. It exits with its
 * parent.
 */

import { setImmediate } from "node:timers/promises";
import { computeCertificateDigests, createNodeKey } from "../../src/io/cluster/certificates.ts";
import { fetchRoot, openSession, requestJoin } from "../../src/io/cluster/client.ts";
import type { TlsIdentity } from "../../src/io/cluster/listener.ts";
import { systemClock } from "../../src/io/host/system-clock.ts";
import { systemRandom } from "../../src/io/host/system-random.ts";
import { silentLog } from "../../src/lib/log.ts";
import { Semaphore } from "../../src/lib/semaphore.ts";
import { parseTokenDigest } from "../../src/manager/ca/join-token.ts";
import { currentLevel } from "../../src/model/feature-level.ts";
import type { CertificateDigests, NodeDescription } from "../../src/model/node.ts";
import { type Agent, type AgentOptions, createAgent } from "../../src/worker/agent.ts";
import { emptyDb, emptyExecutor, emptyNetworks } from "./empty-machine.ts";
import type { Counts, Order } from "./hosts.ts";

const joinsAtOnceMax = 4;
const reportMs = 200;
/**
 * Agents advertise the loopback address, so that a manager that dials one stays in its own
 * namespace.
 */
const ownHost = "127.0.0.1";
const clusterAddress = `${ownHost}:9`;

/** All agents share one key. Key generation is a cost of the joining machine, not of a manager. */
const { csrPem, keyPem } = await createNodeKey();
const dialTurns = new Semaphore(1);
const started = new Set<string>();
/** The agents that a leader has registered since the count was last reset. */
const registered = new Set<Agent>();
/** The digests of the root certificate and the key, which all agents share. */
let certificate: CertificateDigests | undefined;
let sessions = 0;
let dials = 0;

/**
 * Returns an agent's dial function. The process starts only one handshake per event loop iteration.
 * Thousands in one iteration would delay the other agents' heartbeats, which would not happen on
 * separate machines.
 */
function dialler(identity: TlsIdentity): AgentOptions["connect"] {
  let opened = 0;
  return async (address, timeoutFactor) => {
    const before = opened;
    await dialTurns.run(() => setImmediate());
    if (opened > before) throw new Error("another manager answered while this dial waited");
    dials += 1;
    const channel = await openSession(address, identity, timeoutFactor);
    opened += 1;
    return channel;
  };
}

/** Resolves when the node is Ready in the managers' store, as `docker swarm join` does. */
async function join(
  hostname: string,
  manager: string,
  caPem: string,
  { token, managers }: Extract<Order, { readonly kind: "join" }>,
): Promise<void> {
  const request = { token, csrPem, availability: "active", clusterAddress, hostname } as const;
  const { nodeId, certificatePem } = await requestJoin(manager, caPem, request);
  const identity = { caPem, certificatePem, keyPem };
  certificate ??= computeCertificateDigests(caPem, certificatePem);
  const description: NodeDescription = {
    hostname,
    os: "linux",
    architecture: "x86_64",
    resources: { nanoCpus: 4e9, memoryBytes: 16 * 2 ** 30 },
    genericResources: [],
    engineVersion: "bench",
    engineLabels: {},
    dataPathAddress: ownHost,
    underlayMtu: 1500,
    featureLevel: currentLevel,
    routes: [],
    certificate,
  };
  await new Promise<void>((resolve, reject) => {
    const agent = createAgent({
      nodeId,
      clusterAddress: () => clusterAddress,
      managers,
      connect: dialler(identity),
      executor: emptyExecutor(started),
      networks: emptyNetworks(),
      db: emptyDb,
      clock: systemClock,
      random: systemRandom,
      log: silentLog,
      describe: async () => description,
      onMembership: () => {},
      onRegistered() {
        sessions += 1;
        registered.add(agent);
        resolve();
      },
    });
    agent.start().catch(reject);
  });
}

async function obey(order: Order): Promise<void> {
  if (order.kind === "count-anew") {
    registered.clear();
    return;
  }
  const { hostnames, managers, token } = order;
  const caPem = await fetchRoot(managers[0] ?? "", parseTokenDigest(token));
  const turns = new Semaphore(joinsAtOnceMax);
  await Promise.all(
    hostnames.map((name, index) =>
      turns.run(() => join(name, managers[index % managers.length] ?? "", caPem, order)),
    ),
  );
}

process.on("message", (order: Order) => {
  obey(order).catch((error: unknown) => {
    process.stderr.write(`agents: ${String(error)}\n`);
    process.exit(1);
  });
});
process.on("disconnect", () => process.exit(0));
setInterval(() => {
  const connected = [...registered].filter((agent) => agent.connected).length;
  process.send?.({ connected, sessions, dials, started: started.size } satisfies Counts);
}, reportMs);
