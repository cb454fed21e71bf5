/**
 * Verifies that established connections survive the death of a daemon, a core, or both. Clients
 * send continuously through each node's published port and through the virtual IP while each node's
 * processes are killed.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { machineNetnsName, switchName } from "../../src/tools/machine/netns/network.ts";
import { MachineStore } from "../../src/tools/machine/store.ts";
import { until } from "../lib/command.ts";
import { kill, type Program, pidsOf } from "../lib/kill.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

/**
 * The number of responses that each client must receive after every kill. It exceeds what any
 * buffer on the path can hold.
 */
const answersMin = 20;

const swarm = testSwarm("talks", 1, 1);
const services = new Services(swarm);

beforeAll(async () => {
  // Use a long heartbeat so that a node keeps its tasks if its daemon restarts slowly. This test
  // covers only connections.
  await services.docker("swarm", "update", "--dispatcher-heartbeat", "20s");
}, 120_000);

/** A client that sends a line, waits for its echo, and sends the next. */
class Talk {
  readonly #client: ChildProcess;
  answers = 0;
  ended = false;

  constructor(netns: string, address: string, port: number) {
    const client = ["busybox", "nc", address, String(port)];
    this.#client = spawn("nsenter", [`--net=/run/netns/${netns}`, ...client], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.#client.once("exit", () => {
      this.ended = true;
    });
    this.#client.stdin?.on("error", () => {});
    this.#client.stdout?.on("data", () => {
      this.answers++;
      setTimeout(() => this.#say(), 20);
    });
    this.#say();
  }

  end(): void {
    this.#client.kill("SIGTERM");
  }

  #say(): void {
    if (!this.ended) this.#client.stdin?.write("hello\n");
  }
}

test("connections survive kill -9 of shoald, the core and both, on every node", async () => {
  const front = ["--network", "front"];
  await services.docker("network", "create", "-d", "overlay", "front");
  const echo = ["sh", "-c", "exec nc -ll -p 7 -e cat"];
  await services.create("echo", [...front, "--replicas", "2", "--publish", "7007:7"], ...echo);
  await services.settled("echo", 2);
  const talks =
    "(echo hello; while sleep 0.1; do echo hello; done) | nc echo 7 | wc -l; echo broken; sleep 1d";
  await services.create("inside", [...front, "--mode", "global"], "sh", "-c", talks);
  const rows = await services.settled("inside", 2);

  const store = new MachineStore(swarm.storage);
  const clients = (await store.list()).map(
    ({ address }) => new Talk(switchName(store.hash), address, 7007),
  );
  try {
    const allGoOn = async (when: string) => {
      const wanted = clients.map((client) => client.answers + answersMin);
      await until(`every connection to go on ${when}`, async () => {
        expect(clients.map((client) => client.ended)).toEqual(clients.map(() => false));
        return clients.every((client, at) => client.answers >= (wanted[at] ?? 0)) ? true : null;
      });
    };
    await allGoOn("at the start");
    const kinds: readonly (readonly Program[])[] = [["shoald"], ["core"], ["shoald", "core"]];
    for (const machine of swarm.machines) {
      for (const programs of kinds) {
        const found = programs.map((program) => pidsOf(swarm.storage, machine, program));
        const pids = (await Promise.all(found)).flat();
        expect(pids.length).toBeGreaterThanOrEqual(programs.length);
        kill(pids);
        const what = `${programs.join(" and ")} of ${machine}`;
        await allGoOn(`without ${what}`);
        await swarm.answers(machine);
        await allGoOn(`with ${what} back`);
      }
    }
  } finally {
    for (const client of clients) client.end();
  }
  const now = await services.settled("inside", 2);
  expect(now.map(({ ID }) => ID)).toEqual(rows.map(({ ID }) => ID));
  const { out } = await swarm.dockerRun(services.manager, ["service", "logs", "--raw", "inside"]);
  expect(out).not.toContain("broken");
}, 180_000);

test("a task of a removed service finishes its responses, and its connections end with it", async () => {
  const respond = "echo begin; until [ -e /stopping ]; do sleep 0.1; done; sleep 1; echo end";
  const server = `trap 'touch /stopping; sleep 2; exit' TERM; nc -ll -p 7 -e sh -c '${respond}; sleep 1d' & wait`;
  // The removal must also take the last port out of the routing mesh.
  await services.remove("echo");
  const flags = ["--stop-signal=TERM", "--publish", "7008:7", "--constraint", "node.role==worker"];
  await services.create("slow", flags, "sh", "-c", server);
  await services.settled("slow", 1);
  const store = new MachineStore(swarm.storage);
  const paths = (await store.list()).flatMap(({ index, address }) => [
    [switchName(store.hash), address],
    [machineNetnsName(store.hash, index), "127.0.0.1"],
  ]);
  const listen = async ([netns, address = ""]: string[]) => {
    const read = ["bash", "-c", `exec cat </dev/tcp/${address}/7008`];
    const client = spawn("nsenter", [`--net=/run/netns/${netns}`, ...read]);
    onTestFinished(() => void client.kill());
    const seen = { text: "", isClosed: false };
    client.stdout.on("data", (chunk) => {
      seen.text += chunk;
    });
    client.on("close", () => {
      seen.isClosed = true;
    });
    await until(`a response from ${address}`, async () => seen.text || seen.isClosed || null);
    return seen.isClosed ? null : seen;
  };
  const clients = await Promise.all(paths.map((path) => until("the port", () => listen(path))));
  await services.docker("service", "rm", "slow");
  await expect
    .poll(() => clients, { timeout: 20_000 })
    .toEqual(paths.map(() => ({ text: "begin\nend\n", isClosed: true })));
});
