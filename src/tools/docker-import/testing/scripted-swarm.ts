/**
 * Two nodes with scripted engines. The command runs on `a`. It reaches `b` through a replacement for
 * ssh and a real agent, whose link a test can cut.
 */
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { PassThrough } from "node:stream";
import type { TestContext } from "vitest";
import type { GroupRecord, Journal } from "../journal.ts";
import { serveAgent } from "../node/agent.ts";
import type { ContainerPlan, ServicePlan } from "../plan/types.ts";
import { Session, type Settings } from "../session.ts";
import { ScriptedEngine } from "./scripted-engine.ts";

export interface ScriptedNode {
  readonly docker: ScriptedEngine;
  readonly shoal: ScriptedEngine;
}

export interface ScriptedSwarm {
  readonly directory: string;
  readonly a: ScriptedNode;
  readonly b: ScriptedNode;
  readonly session: Session;
  readonly output: readonly string[];
  /** A connection to `b` stays silent from the first request for which `isCut` returns true. */
  readonly link: { isCut: (request: string) => boolean };
}

export async function createScriptedSwarm({ onTestFinished }: TestContext): Promise<ScriptedSwarm> {
  const directory = await mkdtemp(join(tmpdir(), "shoal-import-"));
  const [a, b] = [await createNode(directory, "a"), await createNode(directory, "b")];
  const link = { isCut: (_request: string) => false };
  const server = createServer((socket) => relay(socket, b, link));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const ssh = join(directory, "ssh");
  const { port } = server.address() as AddressInfo;
  await writeFile(ssh, `exec busybox nc 127.0.0.1 ${port}\n`);
  const output: string[] = [];
  const settings: Settings = {
    stateDirectory: join(directory, "state"),
    access: {
      ssh: `sh ${ssh}`,
      destinations: {},
      dockerSocket: a.docker.socket,
      shoalSocket: a.shoal.socket,
    },
    choices: { exclude: [], jobs: [], logDriver: null, ignoresAnonymousVolumes: false },
    secretFiles: {},
    waitMs: 300,
    print: (line) => output.push(line),
  };
  const nodes = ["a", "b"].map((name) => ({
    name,
    address: name,
    isLocal: name === "a",
    dockerId: `docker-${name}`,
    shoalId: `shoal-${name}`,
  }));
  a.docker.documents.set(
    "/nodes",
    nodes.map(({ dockerId }) => ({ ID: dockerId })),
  );
  a.shoal.documents.set(
    "/nodes",
    nodes.map(({ shoalId }) => ({ ID: shoalId })),
  );
  const journal: Journal = {
    format: 1,
    id: "test",
    stage: "prepared",
    nodes,
    objects: {},
    createdIds: [],
    groups: [],
  };
  const session = new Session(settings, journal);
  onTestFinished(async () => {
    session.close();
    for (const closable of [server, a.docker, a.shoal, b.docker, b.shoal]) closable.close();
    await rm(directory, { recursive: true, force: true });
  });
  return { directory, a, b, session, output, link };
}

export function planService(name: string, image: string, tasks: ServicePlan["tasks"]): ServicePlan {
  const spec = {
    Name: name,
    Labels: {},
    Mode: { Replicated: { Replicas: 1 } },
    TaskTemplate: { ContainerSpec: { Image: image }, ForceUpdate: 0 },
  };
  const placement = { nodes: null, isPermanent: false, slotNodes: null };
  return { id: name, name, dockerSpec: spec, shoalSpec: spec, tasks, placement };
}

/** Starts a container in Docker, and returns its plan. */
export function runContainer(swarm: ScriptedSwarm, node: "a" | "b", name: string): ContainerPlan {
  const restartPolicy = { Name: "always" };
  const request = {
    Image: "app",
    HostConfig: { RestartPolicy: restartPolicy },
    NetworkingConfig: { EndpointsConfig: {} },
  };
  const container = { id: `id-${name}`, imageId: "app", request, isRunning: true };
  swarm[node].docker.containers.set(name, structuredClone(container));
  return { ...container, name, node, isHealthy: false, restartPolicy };
}

/** Starts the service `web`, and the containers `far` on b and `near` on a, as the group `shop`. */
export function addGroup(swarm: ScriptedSwarm): GroupRecord {
  const web = planService("web", "app", [{ node: "a", imageId: "app" }]);
  swarm.a.docker.services.set("web", web.dockerSpec);
  const containers = [runContainer(swarm, "b", "far"), runContainer(swarm, "a", "near")];
  const members = { services: [web], containers, volumes: [], localNetworks: [] };
  const plan = { name: "shop", aliases: [], ...members, obstacles: [], notes: [] };
  const record: GroupRecord = { phase: "sharing-volumes", plan, specs: { web: web.shoalSpec } };
  swarm.session.journal.groups.push(record);
  return record;
}

async function createNode(directory: string, name: string): Promise<ScriptedNode> {
  const docker = new ScriptedEngine(join(directory, `${name}-docker.sock`));
  const shoal = new ScriptedEngine(join(directory, `${name}-shoal.sock`));
  shoal.documents.set("/version", { Components: [{ Name: "shoal-core" }] });
  docker.documents.set("/version", {});
  for (const engine of [docker, shoal]) {
    engine.documents.set("/info", { Name: name });
    await engine.listen();
  }
  return { docker, shoal };
}

/** Both nodes are on this host, so each request gets the sockets of its node. */
function relay(socket: Socket, { docker, shoal }: ScriptedNode, link: ScriptedSwarm["link"]): void {
  const input = new PassThrough();
  const sockets = { docker: docker.socket, shoal: shoal.socket };
  let isCut = false;
  createInterface({ input: socket })
    .on("error", () => socket.destroy())
    .on("line", (line) => {
      isCut ||= link.isCut(line);
      if (!isCut) input.write(`${JSON.stringify({ ...JSON.parse(line), sockets })}\n`);
    });
  socket.on("error", () => socket.destroy()).on("close", () => input.end());
  void serveAgent(input, socket);
}
