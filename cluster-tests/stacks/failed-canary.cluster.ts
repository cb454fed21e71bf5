/** A deployment ends with the output of a canary that has crashed, although its abort removes the task. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { programs, run } from "../lib/command.ts";
import { sharedSwarm } from "../lib/shared-swarm.ts";

const swarm = sharedSwarm(0);

function deploy(stack: string, script: string, ...flags: string[]) {
  const web = {
    image: "busybox",
    command: ["sh", "-c", script],
    stop_grace_period: "0s",
    deploy: { labels: ["shoal.canary=1", "shoal.canary.promote=30s"] },
  };
  const path = join(swarm.storage, `${stack}.yml`);
  writeFileSync(path, JSON.stringify({ services: { web } }));
  const args = ["stack", "deploy", "--wait", "--resolve-image=never", ...flags, "-c", path, stack];
  const env = swarm.dockerEnvironment(swarm.managers[0] ?? "");
  return run(join(programs, "shoal"), args, { env, timeoutMs: 80_000 });
}

test.for([
  ["plain", []],
  ["atomic", ["--atomic"]],
] as const)(
  "a deployment prints its last lines (%s)",
  { timeout: 170_000 },
  async ([stack, flags]) => {
    expect(await deploy(stack, "exec sleep 600")).toMatchObject({ code: 0 });
    expect(await deploy(stack, "echo no such table; sleep 1; exit 3", ...flags)).toMatchObject({
      code: 1,
      err: expect.stringMatching(/Last output of task \w+ of service \w+:\n {2}no such table\n/),
    });
  },
);
