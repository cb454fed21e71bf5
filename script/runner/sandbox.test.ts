/** Interrupts script/test while a test holds a process, a mount, a namespace and a cgroup. */
import { spawn, spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { canIsolate } from "./sandbox.ts";
import { StandInCheckout } from "./testing/stand-in-checkout.ts";

const hasNamespaces = await canIsolate();

test.runIf(hasNamespaces).for(["SIGINT", "SIGTERM", "SIGKILL"] as const)(
  "a run that ends with %s leaves no namespace, mount or process",
  async (signal) => {
    const checkout = await StandInCheckout.create();
    const number = randomInt(1e8, 1e9);
    const name = `shoal-${number}`;
    const [freezer, folder] = ["/sys/fs/cgroup/freezer", `/var/tmp/${name}`];
    // Only a runner that is still alive can thaw a process, and delete files.
    const freeze =
      signal !== "SIGKILL" && existsSync(freezer)
        ? `mkdir ${freezer}/${name}; echo $! >${freezer}/${name}/tasks; echo FROZEN >${freezer}/${name}/freezer.state`
        : "";
    const script = `ip netns add ${name}; mkdir ${folder}; mount -t tmpfs ${name} ${folder}
      setsid ip netns exec ${name} sleep ${number} >/dev/null 2>&1 &
      until [ "$(cat /proc/$!/comm)" = sleep ]; do :; done
      ${freeze}
      grep ' /var/tmp ' /proc/self/mountinfo | tail -1 | cut -d' ' -f4 >scratch; touch started`;
    checkout.writeTest(
      "cluster-tests/x/a.cluster.ts",
      `import { execSync } from "node:child_process";
      test("waits", () => new Promise(() => execSync(${JSON.stringify(`set -e; ${script}`)})));`,
    );
    const options = { cwd: checkout.root, env: checkout.environment, stdio: "ignore" } as const;
    const runner = spawn("script/test", ["cluster"], options);
    onTestFinished(() => void runner.kill("SIGTERM"));
    const isAlive = () => spawnSync("pgrep", ["-fx", `sleep ${number}`]).status === 0;
    await expect.poll(() => existsSync(join(checkout.root, "started"))).toBe(true);
    expect(isAlive()).toBe(true);

    runner.kill(signal);
    expect(await once(runner, "exit")).toEqual(signal === "SIGKILL" ? [null, signal] : [1, null]);
    await expect.poll(isAlive).toBe(false);
    expect(readFileSync("/proc/self/mountinfo", "utf8")).not.toContain(name);
    expect([`/run/netns/${name}`, `${freezer}/${name}`].filter(existsSync)).toEqual([]);
    const scratch = /shoal-job-\w+$/.exec(checkout.read("scratch").trim())?.[0];
    const remains = scratch === undefined ? folder : `/var/tmp/${scratch}`;
    if (scratch !== undefined) expect(existsSync(remains)).toBe(signal === "SIGKILL");
    spawnSync("rm", ["-rf", remains]);
  },
);
