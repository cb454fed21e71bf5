/**
 * Serves one real engine through the Engine API, for tests that use the Docker CLI. The swarm
 * backend is fake.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { createApiServer } from "../../src/api/server.ts";
import { fakeBackend } from "../../src/api/testing/fake-backend.ts";
import { aFakeState } from "../../src/api/testing/fake-state.ts";
import { createEngineBackend } from "../../src/daemon/backend/engine.ts";
import { acceptWebSocket } from "../../src/io/connections/web-socket.ts";
import { silentLog } from "../../src/lib/log.ts";
import type { ContainerSpec } from "../../src/model/task.ts";
import { taskContainerId } from "../../src/model/task-container-id.ts";
import { aTaskSpec } from "../../src/model/testing/rows.ts";
import { busyboxArchive, stream } from "./busybox-image.ts";
import { destroy, type EngineNode, open } from "./engine-node.ts";

export interface Ran {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}
export interface EngineApi {
  readonly node: EngineNode;
  /**
   * Runs a container from busybox:test, loading the image on first use. Returns the container's ID.
   */
  run(name: string, script: string, over?: Partial<ContainerSpec>): Promise<string>;
  /** Runs the Docker CLI against this engine, with `input` as stdin. */
  docker(args: readonly string[], input?: string): Promise<Ran>;
  /**
   * Runs the Docker CLI in a terminal with 33 rows and 101 columns, using script(1). Write to the
   * process's stdin to type.
   */
  atTerminal(args: readonly string[]): ChildProcess;
  close(): Promise<void>;
}

export async function openEngineApi(name: string): Promise<EngineApi> {
  const root = await mkdtemp(`/tmp/shoal-${name}-`);
  const node = await open(root);
  const world = fakeBackend(aFakeState());
  const parts = createEngineBackend({
    engine: node.engine,
    images: node.images,
    files: node.files,
    commit: node.commit,
    swarm: { local: () => world.system.swarm() },
    info: () => world.system.info(),
  });
  const server = createApiServer({
    backend: { ...world, ...parts },
    log: silentLog,
    acceptWebSocket,
  });
  const path = join(root, "api.sock");
  await server.listen({ path, mode: 0o600 });
  const env = { PATH: process.env["PATH"] ?? "", HOME: root, DOCKER_CONFIG: root, TERM: "xterm" };
  const hosted = (args: readonly string[]) => ["-H", `unix://${path}`, ...args];
  let loaded = false;
  return {
    node,
    async run(name, script, over = {}) {
      if (!loaded) {
        const archive = stream(await busyboxArchive("busybox:test"));
        for await (const _line of node.images.load(archive)) loaded = true;
      }
      const id = taskContainerId(name);
      const { container } = aTaskSpec();
      await node.engine.create({
        id,
        name,
        spec: { ...container, image: "busybox:test", command: ["sh", "-c", script], ...over },
        labels: {},
        limits: null,
        logDriver: null,
        networks: [],
        hostNetwork: false,
        ports: [],
        files: () => [],
      });
      await node.engine.start(id);
      return id;
    },
    docker: (args, input = "") =>
      new Promise((resolve) => {
        const child = execFile(
          "docker",
          hosted(args),
          { env, timeout: 30_000 },
          (error, out, err) =>
            resolve({ code: error === null ? 0 : Number(error.code ?? 255), out, err }),
        );
        child.stdin?.end(input);
      }),
    atTerminal: (args) =>
      spawn(
        "script",
        ["-qec", `stty rows 33 cols 101; docker ${hosted(args).join(" ")}`, "/dev/null"],
        { env },
      ),
    async close() {
      await server.close();
      await destroy(node);
    },
  };
}
