/** Moves of many files and many volumes. `script/test --long` uses 200,000 files and 50 volumes. */

import { readdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { isLong, must, until } from "../lib/command.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { isFullSize } from "../lib/matrix.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vmov", 1, 2);
const services = new Services(swarm);
const volumes = new ManagedVolumes(swarm);
const [manager = "", first = "", second = ""] = swarm.machines;
const follow = "shoal.volume=follow";
const options = { timeout: isLong ? 800_000 : 120_000 };

function setAvailability(machine: string, availability: string): Promise<string> {
  return services.docker("node", "update", "--availability", availability, machine);
}

function fingerprint(directory: string): Promise<string> {
  const script = `tar --sort=name -C ${directory} -c . | sha256sum`;
  return must("bash", ["-o", "pipefail", "-c", script], { timeoutMs: options.timeout });
}

test(
  "a drain ends when the moved task is healthy, and a move back updates the old copy",
  options,
  async () => {
    const since = String(Date.now() / 1_000);
    const health = ["--health-cmd", "sleep 1", "--health-interval", "200ms"];
    await setAvailability(second, "pause");
    await services.create("files", [
      "--constraint",
      "node.role==worker",
      ...health,
      ...managedMount("files", follow),
    ]);
    await services.placedOn("files", [first]);
    await setAvailability(second, "active");
    const data = (machine: string) => volumes.dataDirectory(machine, "files");
    const fill = `for d in $(seq ${isFullSize ? 200 : 2}); do mkdir $d; for f in $(seq 1000); do echo $d$f >$d/$f; done; done`;
    await must("bash", ["-ec", `cd ${data(first)}; ${fill}`], { timeoutMs: options.timeout });
    const [expected, { ino }] = [
      await fingerprint(data(first)),
      await stat(join(data(first), "1/1")),
    ];

    const startedAt = performance.now();
    const output = await volumes.shoal("node", "drain", "--wait", first);
    const drainMs = Math.round(performance.now() - startedAt);
    expect(await services.runsOn("files")).toEqual([second]);
    expect(output).toContain(`waiting for service files to start on ${second}`);
    expect(await fingerprint(data(second))).toBe(expected);

    await setAvailability(first, "active");
    const copies = join(volumes.directory(first), ".copies");
    await until(
      "the old copy to be set aside",
      async () => (await readdir(copies)).length === 1 || null,
    );
    await writeFile(join(data(second), "2/1"), "changed");
    await volumes.shoal("volume", "move", "files", first);
    expect(await readFile(join(data(first), "2/1"), "utf8")).toBe("changed");
    expect((await stat(join(data(first), "1/1"))).ino).toBe(ino);
    await until(
      "no second copy to remain",
      async () => (await readdir(copies)).length === 0 || null,
    );

    const range = [
      "--since",
      since,
      "--until",
      String(Date.now() / 1_000),
      "--filter",
      "volume=files",
    ];
    const format = "{{.Action}} {{.Actor.Attributes.node}} {{.Actor.Attributes.pause}}";
    const events = await services.docker("events", ...range, "--format", format);
    const move = (node: string) => `move_start ${node} .*\\nmove_end ${node} [\\d.]+s`;
    expect(events).toMatch(new RegExp(`^${move(second)}\\n${move(first)}$`));
    expect(await swarm.logs(200)).toMatch(/move_end.*pause/);
    if (isLong) process.stdout.write(`drained in ${drainMs} ms\n${events}\n`);
    await services.remove("files");
  },
);

test("two drains at once move every volume with its own data", options, async () => {
  const count = isFullSize ? 50 : 4;
  await setAvailability(manager, "pause");
  const script = "echo $SLOT >> /data/slot; sleep 1d";
  const flags = [
    "--replicas",
    String(count),
    "--env",
    "SLOT={{.Task.Slot}}",
    ...managedMount("part-{{.Task.Slot}}", follow),
  ];
  await services.create("parts", flags, "sh", "-c", script);
  await services.settled("parts", count, options.timeout);
  await setAvailability(manager, "active");
  const drain = (machine: string) => volumes.shoal("node", "drain", "--wait", machine);
  const startedAt = performance.now();
  await Promise.all([drain(first), drain(second)]);
  if (isLong)
    process.stdout.write(`two drains took ${Math.round(performance.now() - startedAt)} ms\n`);
  await services.placedOn("parts", Array(count).fill(manager));
  for (let slot = 1; slot <= count; slot++) {
    const path = join(volumes.dataDirectory(manager, `part-${slot}`), "slot");
    const isWrittenAgain = new RegExp(`^(${slot}\\n){2,}$`);
    await until(
      `${path} to have both starts`,
      async () => isWrittenAgain.test(await readFile(path, "utf8")) || null,
    );
  }

  if (isLong) {
    for (const machine of [first, second]) await setAvailability(machine, "active");
    const secondStartedAt = performance.now();
    await drain(manager);
    process.stdout.write(`one drain took ${Math.round(performance.now() - secondStartedAt)} ms\n`);
    expect((await services.runsOn("parts")).filter((host) => host !== manager)).toHaveLength(count);
  }
  await services.remove("parts");
});
