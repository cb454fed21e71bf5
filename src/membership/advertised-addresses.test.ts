/**
 * Tests that a node's addresses follow changes on its host, unless the user specified them. Each
 * case lists the host's interfaces before and after.
 */
import { expect, test } from "vitest";
import type { HostInterface } from "../io/host/info.ts";
import { resolveOwnAddresses } from "./advertised-addresses.ts";
import type { SwarmState } from "./swarm-state.ts";

const state: SwarmState = {
  version: 1,
  nodeId: "n",
  clusterId: "c",
  role: "worker",
  raftId: null,
  raftBegun: false,
  managers: ["10.0.0.1:2377"],
  listenHost: "0.0.0.0",
  listenPort: 2377,
  clusterAddress: "10.0.0.5:2377",
  dataPathAddress: "10.0.0.5",
  dataPathPort: 4789,
};
const asked = { advertise: "", dataPath: "", here: true };
const card = (...addresses: string[]): HostInterface => ({
  name: "eth0",
  kind: "device",
  addresses,
});
function look(of: Partial<SwarmState>, interfaces: HostInterface[], towards: string | null) {
  return resolveOwnAddresses(
    { ...state, ...of },
    { interfaces: async () => interfaces, sourceAddressFor: async () => towards },
  );
}
const gone = expect.stringContaining("the address 10.0.0.5 is no longer on this machine");

test.each<[string, Partial<SwarmState>, HostInterface[], string | null, string, string, unknown]>([
  [
    "still there",
    { asked },
    [card("10.0.0.9", "10.0.0.5")],
    "10.0.0.9",
    "10.0.0.5:2377",
    "10.0.0.5",
    null,
  ],
  ["another one", { asked }, [card("10.0.0.9")], "10.0.0.9", "10.0.0.9:2377", "10.0.0.9", null],
  [
    "the only manager's",
    { asked, managers: ["10.0.0.5:2377"] },
    [card("10.0.0.9")],
    null,
    "10.0.0.9:2377",
    "10.0.0.9",
    null,
  ],
  ["none yet", { asked }, [], null, "10.0.0.5:2377", "10.0.0.5", gone],
  [
    "a given one that is gone",
    { asked: { ...asked, advertise: "10.0.0.5:2377" } },
    [card("10.0.0.9")],
    "10.0.0.9",
    "10.0.0.5:2377",
    "10.0.0.5",
    gone,
  ],
  [
    "that of a given interface",
    { asked: { ...asked, advertise: "eth0" } },
    [card("10.0.0.9")],
    null,
    "10.0.0.9:2377",
    "10.0.0.9",
    null,
  ],
  [
    "a data path of its own",
    { asked: { ...asked, dataPath: "eth1" }, dataPathAddress: "10.1.0.5" },
    [card("10.0.0.9"), { ...card("10.1.0.9"), name: "eth1" }],
    "10.0.0.9",
    "10.0.0.9:2377",
    "10.1.0.9",
    null,
  ],
  [
    "one outside that leads here",
    { asked: { ...asked, here: false } },
    [card("192.168.0.2")],
    "192.168.0.2",
    "10.0.0.5:2377",
    "10.0.0.5",
    null,
  ],
  ["of an earlier release", {}, [card("10.0.0.9")], "10.0.0.9", "10.0.0.5:2377", "10.0.0.5", null],
])("%s", async (_name, of, interfaces, towards, clusterAddress, dataPathAddress, problem) => {
  expect(await look(of, interfaces, towards)).toEqual({ clusterAddress, dataPathAddress, problem });
});
