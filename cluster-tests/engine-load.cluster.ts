/**
 * Goal: containers of many clients at once come to exactly what was asked, also while daemon and core are killed, and leave nothing.
 * How: eight clients against one real node; ENGINE_KILLS kills at random moments, drawn from ENGINE_SEED.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createRandom } from "../sim/random.ts";
import { testSeed } from "./lib/command.ts";
import { ContainerLoad } from "./lib/container-load.ts";
import type { LoneNode } from "./lib/lone-node.ts";
import { startEngine } from "./lib/node-leaks.ts";

const needsRoot = process.getuid?.() !== 0;
const kills = Number(process.env["ENGINE_KILLS"] ?? 10);
const seed = Number(process.env["ENGINE_SEED"] ?? testSeed);
const clients = 8;
/** Longest pause before a kill, in milliseconds; a kill falls anywhere in it. */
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

  test("a hundred containers of eight clients leave nothing, and no address is given twice", async () => {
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
          // The one before may not have a successor yet.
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
