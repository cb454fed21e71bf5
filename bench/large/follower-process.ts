/**
 * The process of a follower, with a real Raft node, log and store, but without controllers. It hands
 * the leadership back at once, so that the measured process keeps leading.
 */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { WebSocketServer } from "ws";
import { controlFeatures } from "../../src/features/control-features.ts";
import { systemClock as clock } from "../../src/io/host/system-clock.ts";
import { systemRandom as random } from "../../src/io/host/system-random.ts";
import { openDataKeyCipher } from "../../src/io/raft-log/data-key-cipher.ts";
import { openRaftLog } from "../../src/io/raft-log/raft-log.ts";
import {
  createRaftTransport,
  raftSocketOptions,
} from "../../src/io/raft-transport/raft-transport.ts";
import { MemoryKeyFile } from "../../src/io/testing/memory-key-file.ts";
import { silentLog as log } from "../../src/lib/log.ts";
import { Timeouts } from "../../src/lib/timeouts.ts";
import { deferEntriesMax, electionTicks, heartbeatTicks } from "../../src/manager/limits.ts";
import { createRaftNode } from "../../src/manager/raft-node.ts";
import { defaultClusterSpec } from "../../src/model/defaults.ts";
import { createRaft } from "../../src/raft/core.ts";
import { RAFT_DEFAULTS } from "../../src/raft/limits.ts";
import { createStore } from "../../src/store/store.ts";

const [directory = "", id = "", leaderId = "", nodeId = ""] = process.argv.slice(2);
const subject = `/O=benchmark/OU=swarm-manager/CN=${nodeId}`;
const request = "req -x509 -newkey ed25519 -nodes -keyout - -out - -subj".split(" ");
const pem = execFileSync("openssl", [...request, subject], { stdio: "pipe" });

const transport = createRaftTransport(id, () => Promise.reject(new Error("the leader dials")), log);
const server = createServer({ key: pem, cert: pem }).listen(0, "127.0.0.1");
await once(server, "listening");
new WebSocketServer({ server, ...raftSocketOptions }).on("connection", (socket) =>
  transport.accept(socket),
);

const cipher = await openDataKeyCipher(new MemoryKeyFile());
const storage = await openRaftLog({ directory, log, cipher });
const settings = { id, electionTicks, heartbeatTicks, deferEntriesMax, asyncStorageWrites: true };
const timeouts = new Timeouts(clock);
timeouts.watchEventLoop();
const raft = createRaftNode({
  core: createRaft({ ...RAFT_DEFAULTS, ...settings, random }, await storage.load()),
  snapshot: null,
  storage,
  transport,
  store: createStore(controlFeatures),
  clock,
  random,
  log,
  timeouts,
  endOfTurn: setImmediate,
  snapshotPolicy: () => ({
    interval: defaultClusterSpec.snapshotInterval,
    keep: defaultClusterSpec.logEntriesForSlowFollowers,
  }),
  onFatal: (error) => {
    throw error;
  },
});
raft.start();
setInterval(() => raft.isLeader() && raft.transferLeadership(leaderId), 500);
process.on("disconnect", () => process.exit());
process.send?.((server.address() as AddressInfo).port);
