/** Runs two Raft nodes with real logs and sockets, and writes that are few but large. */
import { expect, onTestFinished, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { systemClock } from "../io/host/system-clock.ts";
import { openDataKeyCipher } from "../io/raft-log/data-key-cipher.ts";
import { openLogOn } from "../io/raft-log/raft-log.ts";
import { LoopbackManagers } from "../io/testing/loopback-managers.ts";
import { MemoryKeyFile } from "../io/testing/memory-key-file.ts";
import { MemoryLogDisk } from "../io/testing/memory-log-disk.ts";
import { silentLog as log } from "../lib/log.ts";
import { snapshotLogBytesMin } from "../manager/limits.ts";
import { createRaftNode } from "../manager/raft-node.ts";
import { createTestRandom } from "../manager/testing/random.ts";
import { testService, testServiceSpec, testTask, testTaskSpec } from "../manager/testing/rows.ts";
import { bootstrap } from "../raft/bootstrap.ts";
import { createRaft } from "../raft/core.ts";
import { RAFT_DEFAULTS } from "../raft/limits.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";

const rowBytes = 1024 * 1024;

function specWithLabel(value: string) {
  return testTaskSpec({ container: { ...testTaskSpec().container, labels: { value } } });
}

async function startNode(network: LoopbackManagers, id: string, isFirst: boolean) {
  const [disk, keyFile] = [new MemoryLogDisk(), new MemoryKeyFile()];
  const openLog = async () => openLogOn(disk, log, { cipher: await openDataKeyCipher(keyFile) });
  const storage = await openLog();
  const saved = isFirst ? bootstrap(id) : await storage.load();
  if (isFirst) await storage.save(saved);
  const random = createTestRandom();
  const core = createRaft({ ...RAFT_DEFAULTS, id, asyncStorageWrites: true, random }, saved);
  const store = createStore(controlFeatures);
  const raft = createRaftNode({
    core,
    snapshot: saved.snapshot,
    storage,
    transport: await network.open(id),
    store,
    clock: systemClock,
    random,
    log,
    endOfTurn: setImmediate,
    snapshotPolicy: () => ({ interval: 10_000, keep: 500 }),
    onFatal: (error) => expect.unreachable(error.message),
  });
  raft.start();
  return { raft, store, openLog };
}

test("large entries cause a snapshot, whose packed tasks reach a new manager", async () => {
  const network = new LoopbackManagers();
  onTestFinished(() => network.remove());
  const [a, b] = [await startNode(network, "a", true), await startNode(network, "b", false)];
  await network.until(() => a.raft.isLeader(), "the election");
  const service = testService(
    "web",
    testServiceSpec({ task: specWithLabel("x".repeat(rowBytes)) }),
  );
  await a.raft.propose([[insertRow("services", service)]]);
  for (let count = 1; count < snapshotLogBytesMin / rowBytes; count++) {
    await a.raft.propose([[insertRow("tasks", testTask(`t${count}`, service))]]);
  }
  await network.until(() => a.raft.status().firstIndex > 2, "the snapshot");
  const { firstIndex, lastIndex } = a.raft.status();
  expect(lastIndex - firstIndex + 1).toBe(15);

  a.raft.proposeMembership({ changes: [{ kind: "add-learner", id: "b" }], transition: "auto" });
  await network.until(() => b.store.view().index > lastIndex, "the snapshot on the new manager");
  expect(b.store.digest()).toBe(a.store.digest());
  await Promise.all([a.raft.stop(), b.raft.stop()]);
  const reopened = await b.openLog();
  expect((await reopened.load()).snapshot?.data.length).toBeLessThan(3 * rowBytes);
  await reopened.close();
}, 60_000);
