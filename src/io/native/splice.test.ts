/** Tests the offload with the real `shoal-core splice`, between two pairs of Unix sockets. */
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { hasCore } from "../testing/host.ts";
import { createCopyOffload, offloadBytesMin } from "./splice.ts";

const core = join(import.meta.dirname, "../../../native/target/release/shoal-core");
const data = randomBytes(16 * offloadBytesMin);
const digest = (bytes: Buffer) => createHash("sha256").update(bytes).digest("hex");
const sockets: Socket[] = [];
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});

async function openPair(): Promise<readonly [Socket, Socket]> {
  const directory = await mkdtemp("/tmp/shoal-splice-");
  const path = join(directory, "s");
  const server = createServer({ allowHalfOpen: true }).listen(path);
  const near = connect({ path, allowHalfOpen: true });
  const [far] = (await once(server, "connection")) as [Socket];
  server.close();
  await rm(directory, { recursive: true });
  for (const socket of [near, far]) sockets.push(socket.on("error", () => {}));
  return [near, far];
}

/** Copies from `sender` to `receiver` through `source` and `target`, which are the daemon's ends. */
async function startCopy(binary: string) {
  const [[sender, source], [target, receiver]] = await Promise.all([openPair(), openPair()]);
  source.pipe(target);
  const targetClosed = new Promise<void>((resolve) => {
    createCopyOffload(binary, silentLog)(source, target, resolve);
  });
  sender.end(data);
  return { source, target, receiver, targetClosed };
}

/** Resolves, with `receiver` paused, when it has more bytes than the daemon has read. */
function untilOffloaded(source: Socket, receiver: Socket): Promise<void> {
  return new Promise((resolve) => {
    receiver.on("data", function check() {
      if (receiver.bytesRead <= source.bytesRead) return;
      receiver.off("data", check).pause();
      resolve();
    });
  });
}

test.runIf(hasCore)(
  "a large copy leaves the event loop, and keeps its order and its end",
  async () => {
    const { source, receiver } = await startCopy(core);
    expect(digest(Buffer.concat(await receiver.toArray()))).toBe(digest(data));
    expect(source.bytesRead).toBeLessThan(data.byteLength / 2);
  },
);

test("a copy stays on the event loop if the process cannot start", async () => {
  const { source, receiver } = await startCopy("/nonexistent");
  expect(digest(Buffer.concat(await receiver.toArray()))).toBe(digest(data));
  expect(source.bytesRead).toBe(data.byteLength);
});

test.runIf(hasCore)(
  "destroying the target ends an offloaded copy, as a revocation does",
  async () => {
    const { source, target, receiver } = await startCopy(core);
    await untilOffloaded(source, receiver);
    target.destroy();
    await once(receiver.resume(), "end");
    expect(receiver.bytesRead).toBeLessThan(data.byteLength);
  },
);

test.runIf(hasCore)("a receiver that disconnects is reported", async () => {
  const { source, target, receiver, targetClosed } = await startCopy(core);
  await untilOffloaded(source, receiver);
  receiver.destroy();
  // On a busy host, the process may have found the source idle and returned the copy.
  await Promise.race([targetClosed, once(target, "error")]);
  expect(source.readableEnded).toBe(false);
});
