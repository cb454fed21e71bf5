/** Services with HTTP routes on a test swarm, and clients that verify their certificates. */
import { once } from "node:events";
import { existsSync, realpathSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import * as http2 from "node:http2";
import * as https from "node:https";
import { dirname, join } from "node:path";
import { WebSocket } from "ws";
import { checkout, must, programs, until } from "./command.ts";
import { Services } from "./services.ts";
import type { Swarm } from "./swarm.ts";

/** What cluster-tests/http/app.ts answers. */
export interface Answer {
  readonly status: number;
  readonly version?: string;
  readonly task?: string;
  readonly client?: string;
  readonly url?: string;
}

const requestTimeoutMs = 20_000;

export const testApp: string = join(checkout, "dist/cluster-tests/http/app.js");

/** Returns the paths that `testApp` needs. `docker service update` would sort them, and replace the tasks. */
export function listAppPaths(): readonly string[] {
  const paths = ["/lib", "/lib64", dirname(dirname(process.execPath)), checkout];
  return [...new Set([...paths, realpathSync(join(checkout, "node_modules"))])]
    .filter((path) => existsSync(path))
    .sort();
}

export class HttpSites {
  readonly services: Services;
  /** The addresses of all nodes. `create` sets them. */
  addresses: readonly string[] = [];
  ca = "";

  constructor(swarm: Swarm, manager?: string) {
    this.services = new Services(swarm, manager);
  }

  shoal(...args: string[]): Promise<string> {
    const env = this.services.swarm.dockerEnvironment(this.services.manager);
    return must(join(programs, "shoal"), args, { env, timeoutMs: 120_000 });
  }

  /** Runs the test application with the route `NAME.test`, and waits until every node serves it. */
  async create(name: string, ...flags: string[]): Promise<void> {
    const mounts = listAppPaths().flatMap((path) => [
      "--mount",
      `type=bind,src=${path},dst=${path},readonly`,
    ]);
    const route = ["--label", `shoal.http=${name}.test:8000`];
    const stop = ["--stop-signal", "TERM"];
    await this.services.create(
      name,
      [...mounts, ...route, ...stop, ...flags],
      process.execPath,
      testApp,
    );
    this.addresses = [...(await this.services.swarm.addresses()).values()];
    this.ca ||= await until("the swarm's CA", () => this.shoal("http", "ca"));
    await this.served(`${name}.test`);
  }

  /** Waits until every node answers with this status. */
  async served(target: string, status = 200): Promise<void> {
    for (const address of this.addresses) {
      await until(`${address} to answer ${target} with ${status}`, async () => {
        const answer = await this.get(address, target);
        if (answer.status !== status) throw new Error(`the status is ${answer.status}`);
        return true;
      });
    }
  }

  /** `target` is `HOST` or `HOST/PATH`. */
  async get(address: string, target: string, options: https.RequestOptions = {}): Promise<Answer> {
    const { hostname, pathname } = new URL(`https://${target}`);
    const request = https.request({
      host: address,
      servername: hostname,
      path: pathname,
      ca: this.ca,
      agent: false,
      signal: AbortSignal.timeout(requestTimeoutMs),
      ...options,
      headers: { host: hostname, ...options.headers },
    });
    const [response] = (await once(request.end(), "response")) as [IncomingMessage];
    return toAnswer(response.statusCode, await response.toArray());
  }

  connectHttp2(address: string, host: string): http2.ClientHttp2Session {
    return http2.connect(`https://${host}`, { host: address, servername: host, ca: this.ca });
  }

  /** Returns a function that fails unless the WebSocket still echoes, and then closes it. */
  async openWebSocket(address: string, host: string): Promise<() => Promise<void>> {
    const options = { ca: this.ca, servername: host, headers: { host } };
    const socket = new WebSocket(`wss://${address}`, options);
    await once(socket, "open");
    socket.on("error", () => socket.terminate());
    return async () => {
      if (socket.readyState !== WebSocket.OPEN)
        throw new Error(`the WebSocket to ${address} is closed`);
      socket.send("ping");
      await once(socket, "message", { signal: AbortSignal.timeout(requestTimeoutMs) });
      socket.close();
    };
  }

  /**
   * Sends POST requests through every node while `work` runs, on one keep-alive and one HTTP/2
   * connection each. The clients repeat nothing, and some of their requests take a while.
   */
  async underLoad(
    host: string,
    work: () => Promise<void>,
  ): Promise<{ count: number; failures: string[] }> {
    const result = { count: 0, failures: [] as string[] };
    let isDone = false;
    const visit = async (name: string, send: (path: string) => Promise<Answer>) => {
      for (let turn = 0; !isDone && result.failures.length < 20; turn++) {
        const outcome = await send(`/wait/${turn % 20 === 19 ? 300 : 10}`).then(
          ({ status }) => status,
          String,
        );
        result.count++;
        if (outcome !== 200)
          result.failures.push(`${new Date().toISOString()} ${name}: ${outcome}`);
      }
    };
    const clients = this.addresses.flatMap((address) => {
      const agent = new https.Agent({ keepAlive: true });
      let session = this.connectHttp2(address, host).on("error", () => {});
      const sendHttp2 = (path: string) => {
        if (session.closed || session.destroyed)
          session = this.connectHttp2(address, host).on("error", () => {});
        return requestHttp2(session, { ":path": path, ":method": "POST" });
      };
      return [
        visit(`HTTP/1.1 ${address}`, (path) =>
          this.get(address, host + path, { agent, method: "POST" }),
        ).finally(() => agent.destroy()),
        visit(`HTTP/2 ${address}`, sendHttp2).finally(() => session.close()),
      ];
    });
    try {
      await work();
    } finally {
      isDone = true;
      await Promise.all(clients);
    }
    return result;
  }
}

export async function requestHttp2(
  session: http2.ClientHttp2Session,
  headers: http2.OutgoingHttpHeaders = {},
): Promise<Answer> {
  const stream = session.request(headers, { signal: AbortSignal.timeout(requestTimeoutMs) });
  const [response] = await once(stream.end(), "response");
  return toAnswer(response[":status"], await stream.toArray());
}

function toAnswer(status: number | undefined, chunks: readonly Buffer[]): Answer {
  const text = Buffer.concat(chunks).toString();
  return { status: status ?? 0, ...(text.startsWith("{") && JSON.parse(text)) };
}
