/** Tests at which address a node reaches a manager that has both families. */
import { expect, test } from "vitest";
import { failure } from "../lib/errors.ts";
import { type AddressFamily, getFamily } from "../lib/host-port.ts";
import { dialAddress } from "./advertised-addresses.ts";
import { ManagerRoutes } from "./manager-routes.ts";
import type { SwarmState } from "./swarm-state.ts";

const manager = "192.0.2.1:2377";
const [first, second] = ["[2001:db8::1]:2377", "[fd00::1]:2377"];

function createNode(clusterAddress: string, families: AddressFamily[]) {
  let state = {
    clusterAddress,
    managerAlternatives: { [manager]: [first, second] },
  } as unknown as SwarmState;
  const routes = new ManagerRoutes({
    state: () => state,
    save: async (change) => {
      state = { ...state, ...change };
    },
    host: { sourceAddressFor: async (host) => (families.includes(getFamily(host)) ? host : null) },
  });
  /** Returns the addresses that `count` connections try while only `working` responds. */
  const attempt = async (count: number, working: string) => {
    const tried: string[] = [];
    const open = async (address: string) => {
      tried.push(address);
      if (address !== working) throw failure("unavailable", "no answer");
    };
    for (let i = 0; i < count; i++) await routes.connect(manager, open).catch(() => null);
    return tried;
  };
  return { routes, attempt, chosen: () => dialAddress(state, manager) };
}

test("a node with only IPv6 tries each alternative in turn, and keeps the one that works", async () => {
  const families: AddressFamily[] = ["IPv6"];
  const node = createNode("[fd00::5]:2377", families);
  await node.routes.refresh();
  expect(node.chosen()).toBe(first);
  expect(await node.attempt(3, second)).toEqual([first, second, second]);
  families.pop();
  await node.routes.refresh();
  expect(node.chosen()).toBe(second);
});

test("a node that advertises the manager's family stays with it while the manager is down", async () => {
  const node = createNode("192.0.2.5:2377", ["IPv4", "IPv6"]);
  expect(await node.attempt(2, first)).toEqual([manager, manager]);
});

test("a node that advertises IPv6 falls back to IPv4 if the manager's IPv6 is blocked", async () => {
  const node = createNode("[fd00::5]:2377", ["IPv4", "IPv6"]);
  expect(await node.attempt(4, manager)).toEqual([first, second, manager, manager]);
});
