/**
 * Measures the startup time of the packaged programs: `shoal version` compared with `node -e 0`,
 * and shoald until its API responds. Run `node dist/bench/start.js` after `script/package`.
 */
import { loadavg } from "node:os";
import { join } from "node:path";
import { checkout, must } from "../cluster-tests/lib/command.ts";
import { LoneNode } from "../cluster-tests/lib/lone-node.ts";

const commandRounds = 20;
const daemonRounds = 7;
const programs = join(checkout, "dist/package/bin");
/** Clear the extra CA certificates, which Node would otherwise load at every start. */
const env = { NODE_EXTRA_CA_CERTS: "" };

async function timeOf(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return performance.now() - began;
}

function median(numbers: readonly number[]): number {
  return [...numbers].sort((a, b) => a - b)[Math.floor(numbers.length / 2)] ?? Number.NaN;
}

const node = await LoneNode.create("start");
try {
  process.env["NODE_EXTRA_CA_CERTS"] = "";
  node.program = join(programs, "shoald");
  const daemon: number[] = [];
  for (let round = 0; round < daemonRounds; round += 1) {
    if (round > 0) await node.stop();
    daemon.push(await timeOf(() => node.start()));
  }
  const [bare, version]: [number[], number[]] = [[], []];
  const host = `unix://${node.socket}`;
  for (let round = 0; round < commandRounds; round += 1) {
    bare.push(await timeOf(() => must("node", ["-e", "0"], { env })));
    version.push(
      await timeOf(() => must(join(programs, "shoal"), ["-H", host, "version"], { env })),
    );
  }
  const ratio = median(version) / median(bare);
  process.stdout.write(
    [
      `load average ${loadavg()[0]?.toFixed(2)}`,
      `shoald answers after ${median(daemon).toFixed(0)} ms`,
      `shoal version takes ${median(version).toFixed(0)} ms, node -e 0 ${median(bare).toFixed(0)} ms: ${ratio.toFixed(2)} times`,
      "",
    ].join("\n"),
  );
} finally {
  await node.destroy();
}
