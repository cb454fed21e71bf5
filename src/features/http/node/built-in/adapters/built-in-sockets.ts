/**
 * Listens on the sockets to which the proxy sends the requests for the dashboard and the registry,
 * and relays each connection to a manager without parsing it.
 */
import { once } from "node:events";
import { chmod, chown, open, rm } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { after, type Clock } from "../../../../../lib/clock.ts";
import { CoalescedJob } from "../../../../../lib/coalesced-job.ts";
import { errorMessage } from "../../../../../lib/errors.ts";
import type { Log } from "../../../../../lib/log.ts";
import { type BuiltInTarget, builtInTargets } from "../../../model/settings.ts";
import { type ProxyFiles, proxyUserId } from "../../adapters/proxy-files.ts";
import { builtInConnectionsMax, listenRetryMs, refusalLingerMs } from "../limits.ts";

export interface BuiltInSocketsOptions {
  readonly files: Pick<ProxyFiles, "prepare" | "directories">;
  /** Returns the targets that have a route on this node. */
  readonly listTargets: () => readonly BuiltInTarget[];
  readonly connect: (name: BuiltInTarget) => Promise<Duplex>;
  readonly clock: Clock;
  readonly log: Log;
}

export class BuiltInSockets {
  readonly #options: BuiltInSocketsOptions;
  readonly #job = new CoalescedJob(() => this.#runPass());
  /** The function that closes each open socket. */
  readonly #closers = new Map<BuiltInTarget, () => Promise<void>>();
  #cancelRetry: () => void = () => {};
  #isClosed = false;

  constructor(options: BuiltInSocketsOptions) {
    this.#options = options;
  }

  /** Opens and closes the sockets to match the routes. It never rejects. */
  update(): Promise<void> {
    return this.#job.run();
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.update();
  }

  async #runPass(): Promise<void> {
    const { listTargets, clock, log } = this.#options;
    this.#cancelRetry();
    const wanted = this.#isClosed ? [] : listTargets();
    try {
      for (const name of builtInTargets) {
        const close = this.#closers.get(name);
        if (!wanted.includes(name)) {
          this.#closers.delete(name);
          await close?.();
        } else if (close === undefined) this.#closers.set(name, await this.#listen(name));
      }
    } catch (error) {
      const fields = { error: errorMessage(error) };
      log.warn(fields, "updating the routes to the dashboard and the registry failed");
      if (this.#isClosed) return;
      this.#cancelRetry = clock.wakeAt(after(clock.now(), listenRetryMs), () => void this.update());
    }
  }

  async #listen(name: BuiltInTarget): Promise<() => Promise<void>> {
    const { files, log } = this.#options;
    await files.prepare();
    const path = join(files.directories.config, `${name}.sock`);
    await rm(path, { force: true });
    const clients = new Set<Socket>();
    const server = createServer((client) => {
      client.on("error", () => client.destroy());
      client.once("close", () => clients.delete(client));
      clients.add(client);
      void this.#relay(name, client, clients.size > builtInConnectionsMax);
    });
    // The connections above the limit are only told the reason.
    server.maxConnections = 2 * builtInConnectionsMax;
    server.on("error", (error) =>
      log.warn({ name, error: error.message }, "a route's socket failed"),
    );
    // The address of a socket is limited to 107 bytes, which a long exec root would exceed.
    const directory = await open(files.directories.config, "r");
    const close = async () => {
      for (const client of clients) client.destroy();
      await new Promise((resolve) => server.close(resolve));
      await directory.close();
    };
    try {
      await once(server.listen(`/proc/self/fd/${directory.fd}/${name}.sock`), "listening");
      await chmod(path, 0o600);
      await chown(path, proxyUserId, proxyUserId);
    } catch (error) {
      await close();
      throw error;
    }
    return close;
  }

  async #relay(name: BuiltInTarget, client: Socket, isOverLimit: boolean): Promise<void> {
    const manager = isOverLimit
      ? `this node has reached its limit of ${builtInConnectionsMax} connections to the ${name}; try again`
      : await this.#options.connect(name).catch(errorMessage);
    if (typeof manager === "string") return refuse(client, manager);
    manager.on("error", () => manager.destroy());
    if (client.destroyed) return void manager.destroy();
    client.once("close", () => manager.destroy());
    // After a normal end, the client still has to read the rest of the response.
    manager.once("close", () => manager.readableEnded || client.destroy());
    client.pipe(manager).pipe(client);
  }
}

/** The dashboard's page reads `message`, and the clients of a registry read `errors`. */
function refuse(client: Socket, message: string): void {
  const body = `${JSON.stringify({ message, errors: [{ code: "UNAVAILABLE", message }] })}\n`;
  const headers = `Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}`;
  client.resume().setTimeout(refusalLingerMs, () => client.destroy());
  client.end(`HTTP/1.1 503 Service Unavailable\r\n${headers}\r\nConnection: close\r\n\r\n${body}`);
}
