import { expect, test } from "vitest";
import { proxyContainerId } from "../../../model/http-routes.ts";
import type { Node, SharedAddressStatus } from "../../../model/node.ts";
import { aDescription, aNode, aTask, instant } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { createStore } from "../../../store/store.ts";
import { controlFeatures } from "../../control-features.ts";
import { type AddressHolder, defaultHttpSettings, type HttpSettings } from "../model/settings.ts";
import { createAddressHolderController, stoppedHolderMsMax } from "./address-holder.ts";
import { getHttpState, writeHttpState } from "./lookup.ts";
import { describeEntryNodes } from "./status.ts";

const ip = "192.0.2.100";
const writtenAt = 1_000_000;

interface Entry extends Partial<Pick<Node, "state" | "hostShutdown">> {
  readonly isServing?: boolean;
  readonly isEntry?: boolean;
  readonly isDrained?: boolean;
  readonly routes?: readonly string[];
  readonly own?: string;
  readonly status?: SharedAddressStatus;
}
interface World {
  readonly nodes: Readonly<Record<string, Entry>>;
  readonly holder?: AddressHolder;
  readonly settings?: Partial<HttpSettings>;
  readonly elapsedMs?: number;
  readonly hasNewLeader?: boolean;
}

function listRows(id: string, entry: Entry) {
  const { state = "ready", own = "192.0.2.1", routes = ["192.0.2.0/24"], status } = entry;
  const { isServing = true, isEntry = true, hostShutdown = false } = entry;
  const httpProxy = { isServing, problem: null, ...(status && { address: status }) };
  const description = aDescription({ routes, httpProxy, dataPathAddress: own, featureLevel: 12 });
  const node = aNode(id, { state, hostShutdown, address: own, description });
  const spec = { ...node.spec, ...(entry.isDrained && { availability: "drain" as const }) };
  const attached = { id: proxyContainerId, name: "proxy", hostname: "" };
  const task = aTask(`proxy-${id}`, { nodeId: id, attached });
  return [insertRow("nodes", { ...node, spec }), ...(isEntry ? [insertRow("tasks", task)] : [])];
}

/** Applies the controller's decisions, and checks that it then rests. */
function settle({ nodes, holder, settings, elapsedMs = 0, hasNewLeader }: World) {
  const store = createStore(controlFeatures);
  const state = writeHttpState(store.view(), {
    settings: { ...defaultHttpSettings, mode: "on", address: ip, ...settings },
    addressHolder: holder ?? null,
  });
  const rows = Object.entries(nodes).flatMap(([id, entry]) => listRows(id, entry));
  store.apply(1, { proposalId: "1", at: instant(writtenAt), groups: [[state, ...rows]] });
  let now = instant(writtenAt);
  const controller = createAddressHolderController({ now: () => now, wakeAt: () => () => {} });
  const decide = () => controller.reconcile("address", store.view(), now, null as never);
  decide();
  now = instant(writtenAt + elapsedMs);
  if (hasNewLeader) controller.keysAtStart(store.view());
  for (const index of [2, 3])
    store.apply(index, { proposalId: "", at: now, groups: decide().groups });
  const { groups, requeueAt } = decide();
  expect(groups).toEqual([]);
  return { holder: getHttpState(store.view()).addressHolder, requeueAt, view: store.view() };
}

const heldBy = (nodeId: string, isTakeover = true) => ({ ip, nodeId, isTakeover });

test.each<[string, Entry, number, string]>([
  ["serves", {}, 0, "b"],
  ["is drained", { isDrained: true }, 0, "b"],
  ["restarts its daemon", { state: "disconnected" }, stoppedHolderMsMax - 1, "b"],
  ["has stopped its daemon", { state: "disconnected" }, stoppedHolderMsMax, "a"],
  ["is down", { state: "down" }, 0, "a"],
  ["shuts down", { state: "disconnected", hostShutdown: true }, 0, "a"],
  ["is no entry node", { isEntry: false }, 0, "a"],
  ["does not serve", { isServing: false }, 0, "a"],
  ["has left the subnet", { routes: ["198.51.100.0/24"] }, 0, "a"],
])("when the holder b %s", (_, b, elapsedMs, expected) => {
  const world = { nodes: { a: {}, b }, holder: heldBy("b"), elapsedMs };
  expect(settle(world).holder).toEqual(heldBy(expected));
});

test.each<[string, World, AddressHolder | null]>([
  ["the first holder probes", { nodes: { b: {}, a: {} } }, heldBy("a", false)],
  ["a drained node comes last", { nodes: { a: { isDrained: true }, b: {} } }, heldBy("b", false)],
  [
    "a connected subnet beats a route",
    { nodes: { a: { own: "198.51.100.1" }, b: { isDrained: true } } },
    heldBy("b", false),
  ],
  ["a stopped daemon gets nothing", { nodes: { a: { state: "disconnected" } } }, null],
  ["a removed holder is replaced", { nodes: { a: {} }, holder: heldBy("b") }, heldBy("a")],
  [
    "the holder stays without a successor",
    { nodes: { a: { state: "down" } }, holder: heldBy("a") },
    heldBy("a"),
  ],
  [
    "an address that was held is taken over from then on",
    { nodes: { a: { status: { ip, isHeld: true, problem: null } } }, holder: heldBy("a", false) },
    heldBy("a"),
  ],
  [
    "an address that was refused is probed again",
    {
      nodes: { a: { state: "down", status: { ip, isHeld: false, problem: "taken" } }, b: {} },
      holder: heldBy("a", false),
    },
    heldBy("b", false),
  ],
  [
    "a new address is probed",
    { nodes: { a: {} }, holder: { ...heldBy("a"), ip: "192.0.2.99" } },
    heldBy("a", false),
  ],
  [
    "no address, no holder",
    { nodes: { a: {} }, holder: heldBy("a"), settings: { address: null } },
    null,
  ],
  [
    "no proxy, no holder",
    { nodes: { a: {} }, holder: heldBy("a"), settings: { mode: "off" } },
    null,
  ],
])("%s", (_, world, expected) => {
  expect(settle(world).holder).toEqual(expected);
});

test("a new leader gives a stopped daemon time to reconnect", () => {
  const world = { nodes: { a: {}, b: { state: "disconnected" } }, holder: heldBy("b") } as const;
  const elapsedMs = 2 * stoppedHolderMsMax;
  expect(settle({ ...world, elapsedMs, hasNewLeader: true }).holder).toEqual(heldBy("b"));
});

test("a stopped daemon is looked at again before its address expires", () => {
  const world = { nodes: { a: { state: "disconnected" } }, holder: heldBy("a") } as const;
  expect(settle(world).requeueAt).toBe(writtenAt + stoppedHolderMsMax);
  expect(settle({ ...world, elapsedMs: stoppedHolderMsMax }).requeueAt).toBeNull();
});

test.each<[Entry, boolean, RegExp]>([
  [{}, false, /^$/],
  [{ status: { ip, isHeld: true, problem: null } }, true, /^$/],
  [
    { status: { ip, isHeld: false, problem: "taken" } },
    false,
    /^shared address 192.0.2.100: taken$/,
  ],
  [{ routes: [] }, false, /it is in no subnet of this node/],
])("the list of entry nodes describes %j", (a, HoldsAddress, problem) => {
  expect(describeEntryNodes(settle({ nodes: { a } }).view)).toMatchObject([
    { HoldsAddress, Problem: expect.stringMatching(problem) },
  ]);
});
