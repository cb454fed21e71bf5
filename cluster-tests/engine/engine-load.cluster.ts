/**
 * Verifies that concurrent container operations produce the requested state and leak nothing, even
 * while the daemon and core are killed. Runs eight clients against one real node, with ENGINE_KILLS
 * kills at random times seeded by ENGINE_SEED.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createRandom } from "../../sim/random.ts";
import { testSeed } from "../lib/command.ts";
import { ContainerLoad } from "../lib/container-load.ts";
import type { LoneNode } from "../lib/lone-node.ts";
import { startEngine } from "../lib/node-leaks.ts";

const needsRoot = process.getuid?.() !== 0;
const kills = Number(process.env["ENGINE_KILLS"] ?? 10);
const seed = Number(process.env["ENGINE_SEED"] ?? testSeed);
const clients = 8;
/** The maximum random delay before a kill, in milliseconds. */
const pauseMsMax = 2_000;

describe.skipIf(needsRoot)("an engine under load (needs root)", () => {
  let node: LoneNode;
  let nothingIsLeft: () => Promise<void>;

  beforeAll(async () => {
    ({ node, nothingIsLeft } = await startEngine("load"));
  });
  afterAll(async () => {
    await node?.destroy();
  });

  test("a hundred containers from eight clients leak nothing, and no address is allocated twice", async () => {
    const load = new ContainerLoad(node, "calm", createRandom(seed, "calm"));
    const wanted = () => load.made < 100;
    await Promise.all(Array.from({ length: clients }, () => load.client(wanted)));
    expect(await load.doubled()).toBe("");
    for (const name of load.lasting.keys()) await load.remove(name);
    await nothingIsLeft();
  });

  test(`${kills} kills of daemon, core and both: ENGINE_SEED=${seed}`, async () => {
    const random = createRandom(seed);
    const load = new ContainerLoad(node, "killed", random.fork("load"));
    let isKilling = true;
    const everyone = Promise.all(
      Array.from({ length: clients }, () => load.client(() => isKilling)),
    );
    const killer = async () => {
      for (let count = 0; count < kills && isKilling; count++) {
        await new Promise((next) => setTimeout(next, random.below(pauseMsMax)));
        const victims = random.pick(["daemon", "core", "both"]);
        if (victims !== "daemon") {
          const [core = ""] = await node.processes("[^ ]*shoal-core serve .*");
          // The previously killed core may not have been restarted yet.
          if (core !== "") await node.inside("kill", "-KILL", core);
        }
        if (victims === "core") continue;
        await node.stop("KILL");
        await node.start();
      }
    };
    const stop = () => {
      isKilling = false;
    };
    await Promise.all([everyone.finally(stop), killer().finally(stop)]);
    const running = await node.docker("ps", "--no-trunc", "--format", "{{.Names}} {{.ID}}");
    const wanted = [...load.lasting].map(([name, id]) => `${name} ${id}`);
    expect(running.split("\n").filter(Boolean).sort()).toEqual(wanted.sort());
    expect(await load.doubled()).toBe("");
    for (const name of load.lasting.keys()) await load.remove(name);
    await nothingIsLeft();
    process.stdout.write(`${load.made} containers, ${kills} kills\n`);
  }, 600_000);
});
