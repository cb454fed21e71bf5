import { expect, test } from "vitest";
import { systemClock } from "../../../io/host/system-clock.ts";
import { silentLog } from "../../../lib/log.ts";
import { findRebootProblem, openHost } from "./adapters/host.ts";
import { Rebooter } from "./rebooter.ts";

function open(problem: string | null) {
  const host = {
    bootId: "first",
    problem,
    count: 0,
    isRebootRequired: () => true,
    async reboot() {
      host.count += 1;
      return null;
    },
  };
  return { host, rebooter: new Rebooter(host, silentLog, () => {}) };
}

test("a node reboots once for an order, and not for an order from an earlier boot", async () => {
  const { host, rebooter } = open(null);
  await rebooter.obey({ id: "a", bootId: "earlier" });
  expect(host.count).toBe(0);
  await rebooter.obey({ id: "b", bootId: "first" });
  await rebooter.obey({ id: "b", bootId: "first" });
  expect(host.count).toBe(1);
});

test("a node that shares its host neither reports nor performs the host's reboot", async () => {
  const { host, rebooter } = open("it runs in a container");
  await rebooter.obey({ id: "a", bootId: "first" });
  expect([host.count, rebooter.describe()]).toEqual([0, { id: "first", problem: host.problem }]);
});

test("the output of a failed reboot command is reported", async () => {
  const settings = {
    command: "echo access denied >&2; exit 1",
    requiredFile: import.meta.filename,
  };
  const host = openHost(settings, systemClock);
  const rebooter = new Rebooter(host, silentLog, () => {});
  await rebooter.obey({ id: "a", bootId: host.bootId });
  expect(rebooter.describe()).toMatchObject({
    isRebootRequired: true,
    failedOrder: { id: "a", error: "the reboot command failed: access denied" },
  });
});

test("only the systemd service of a real host may reboot it", () => {
  const cgroups = "0::/system.slice/shoal.service\n";
  const server = { hasSystemd: true, isContainer: false, sharesNetworkWithInit: true, cgroups };
  expect(findRebootProblem(server)).toBeNull();
  expect(findRebootProblem({ ...server, isContainer: true })).toContain("in a container");
  const others = [
    { hasSystemd: false },
    { sharesNetworkWithInit: false },
    { cgroups: "0::/user.slice\n" },
  ];
  for (const facts of others) {
    expect(findRebootProblem({ ...server, ...facts })).toContain("not the systemd service");
  }
});
