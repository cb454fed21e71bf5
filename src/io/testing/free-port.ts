/** Ports for tests whose server must be told its port before it listens. */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer, type ListenOptions, type Server } from "node:net";

/**
 * The range lies below the ports that Shoal publishes and those that the kernel assigns. A port from
 * `listen(0)` is not safe once it is closed: the kernel can assign it again, even at the next call.
 */
const [firstPort, lastPort] = [20_000, 29_999];
const attemptsMax = 1_000;

/**
 * Returns a port on which nothing listens. No other call returns it while this process lives, in
 * this process or in another one.
 */
export async function findFreePort(host = "127.0.0.1"): Promise<number> {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const port = randomInt(firstPort, lastPort + 1);
    // An abstract socket is a lock that the kernel releases when the process ends.
    const claim = await tryToListen({ path: `\0shoal-test-port-${port}` });
    if (claim === null) continue;
    claim.unref();
    const probe = await tryToListen({ host, port });
    if (probe === null) continue;
    await once(probe.close(), "close");
    return port;
  }
  throw new Error(`Cannot find a free port from ${firstPort} to ${lastPort} on ${host}.`);
}

async function tryToListen(options: ListenOptions): Promise<Server | null> {
  const server = createServer().listen(options);
  try {
    await once(server, "listening");
    return server;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return null;
    throw error;
  }
}
