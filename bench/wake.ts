/**
 * Compares the first answer of a sleeping service with that of an ordinary service that is scaled from
 * 0 to 1, by turns. The client uses a worker's published port, and the task runs on another worker.
 */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { loadavg } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { runMain } from "../cluster-tests/lib/run-main.ts";
import { Swarm } from "../cluster-tests/lib/swarm.ts";
import type { TestNode } from "../cluster-tests/lib/test-node.ts";
import { SleepSite, sleepFlags } from "../cluster-tests/sleep/site.ts";
import type { ServiceJson } from "../src/specs/engine-types.ts";

const pairs = 5;
const rounds = 4;
const pollMs = 2;

runMain("bench wake", async () => {
  const swarm = await Swarm.create("wbench", 3, 2);
  try {
    await swarm.loadBusybox();
    const site = new SleepSite(swarm);
    const { services } = site.sites;
    const [entry = "", home = ""] = swarm.workers;
    const host = (await swarm.addresses()).get(entry) ?? "";
    const fetchPage = async (port: number) => {
      const [response] = await once(get({ host, port, agent: false }), "response");
      (response as IncomingMessage).resume();
    };
    const ports = Array.from({ length: pairs }, (_, index) => 8_000 + 2 * index);
    for (const port of ports) {
      const create = (published: number, flags: readonly string[]) =>
        services.create(
          `s${published}`,
          [...flags, "-p", `${published}:80`, "--constraint", `node.hostname==${home}`],
          ...["httpd", "-f", "-p", "80"],
        );
      await create(port, sleepFlags);
      await create(port + 1, ["--replicas", "0"]);
    }
    const times = { plain: [] as number[], woken: [] as number[] };
    for (let round = 0; round < rounds; round++) {
      for (const port of ports) await site.asleep(`s${port}`);
      for (const port of ports) {
        const service = await swarm.api<ServiceJson>(services.manager, `/services/s${port + 1}`);
        let startedAt = performance.now();
        await scaleToOne(swarm.node(services.manager), service);
        for (
          let tries = 0;
          await fetchPage(port + 1).then(
            () => false,
            () => true,
          );
          tries++
        ) {
          if (tries > 10_000) throw new Error(`service s${port + 1} does not answer`);
          await delay(pollMs);
        }
        times.plain.push(performance.now() - startedAt);
        await delay(300);
        startedAt = performance.now();
        await fetchPage(port);
        times.woken.push(performance.now() - startedAt);
        await services.update(`s${port + 1}`, "--replicas", "0");
        await delay(300);
      }
    }
    const [plain, woken] = [median(times.plain), median(times.woken)];
    process.stdout.write(
      `scaled from 0 to 1: ${plain.toFixed(0)} ms, woken: ${woken.toFixed(0)} ms, ratio ${(woken / plain).toFixed(2)}, load average ${loadavg()[0]?.toFixed(1)}\n`,
    );
    return 0;
  } finally {
    await swarm.destroy();
  }
});

/** It uses the API, so that the start of the Docker CLI does not count. */
async function scaleToOne(node: TestNode, { ID, Version, Spec }: ServiceJson): Promise<void> {
  const path = `/services/${ID}/update?version=${Version.Index}`;
  const { status } = await node.call("POST", path, {
    ...Spec,
    Mode: { Replicated: { Replicas: 1 } },
  });
  if (status !== 200) throw new Error(`${path}: ${status}`);
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;
}
