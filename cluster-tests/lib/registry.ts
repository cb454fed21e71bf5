/** Runs Debian's docker-registry on the host, where the machines of a swarm reach it. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { hashSync } from "bcryptjs";
import { until } from "./command.ts";
import type { Swarm } from "./swarm.ts";

/** Resolves when the registry answers at `host`. With a password, it admits only the user `ci`. */
export async function startRegistry(
  swarm: Swarm,
  host: string,
  password?: string,
): Promise<ChildProcess> {
  const auth = { htpasswd: { realm: "test", path: join(swarm.storage, "htpasswd") } };
  const config = {
    version: "0.1",
    storage: { filesystem: { rootdirectory: join(swarm.storage, "registry") } },
    http: { addr: host },
    ...(password !== undefined && { auth }),
  };
  if (password !== undefined) await setRegistryPassword(swarm, password);
  const file = join(swarm.storage, "registry.yml");
  await writeFile(file, JSON.stringify(config));
  const registry = spawn("docker-registry", ["serve", file], { stdio: "ignore" });
  try {
    await until("the registry", () => fetch(`http://${host}/v2/`));
  } catch (error) {
    registry.kill("SIGKILL");
    throw error;
  }
  return registry;
}

export function setRegistryPassword(swarm: Swarm, password: string): Promise<void> {
  return writeFile(join(swarm.storage, "htpasswd"), `ci:${hashSync(password, 4)}\n`);
}

export interface Gateway {
  /** The requests for manifests that a registry with a limit would see, as `METHOD ADDRESS`. */
  readonly requests: string[];
  /** With `down`, it drops every connection. With `limited`, it refuses each anonymous GET of a manifest. */
  mode: "up" | "down" | "limited";
  close(): void;
}

/** Listens at `host` and issues tokens to everyone, as Docker Hub does. It forwards to the registry at `target` with the login of the user `ci`. */
export async function startGateway(
  host: string,
  target: string,
  password: string,
): Promise<Gateway> {
  const server = createServer((incoming, response) => {
    const { method, url = "", headers, socket } = incoming;
    if (gateway.mode === "down") return void socket.destroy();
    const { authorization } = headers;
    if (url.startsWith("/token")) {
      return void response.end(JSON.stringify({ token: authorization ? "user" : "anonymous" }));
    }
    if (authorization === undefined) {
      const challenge = { "www-authenticate": `Bearer realm="http://${host}/token"` };
      return void response.writeHead(401, challenge).end();
    }
    if (url.includes("/manifests/")) {
      gateway.requests.push(`${method} ${socket.remoteAddress}`);
      const isLimited = gateway.mode === "limited" && authorization !== "Bearer user";
      if (isLimited && method === "GET") return void response.writeHead(429).end();
    }
    const forwarded = { ...headers, authorization: `Basic ${btoa(`ci:${password}`)}` };
    request(`http://${target}${url}`, { method, headers: forwarded }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    )
      .on("error", () => socket.destroy())
      .end();
  });
  const gateway: Gateway = {
    requests: [],
    mode: "up",
    close: () => server.close().closeAllConnections(),
  };
  const { hostname, port } = new URL(`http://${host}`);
  await once(server.listen(Number(port), hostname), "listening");
  return gateway;
}
