/** The networks of a node over a core that only keeps what it is told. */
import { type NativeCore, NativeError } from "../../../engine/native-core.ts";
import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import type {
  NativeFailure,
  NativeSandbox,
  NetworkOp,
  ResolverClient,
  ResolverZone,
} from "../../../wire/native.ts";
import { FakeClock } from "../../../worker/testing/fake-clock.ts";
import { noManagers } from "../../../worker/testing/fakes.ts";
import { hostBridgeOf } from "../../plan/host-bridges.ts";
import type { LocalNetwork } from "../../plan/local-network.ts";
import { aLocalNetwork } from "../../plan/testing/local-networks.ts";
import type { Networks } from "../networks.ts";
import { createNodeNetworks, type NodeNetworks } from "../node-networks.ts";
import type { PlaceManagers } from "../overlay-attachments.ts";

const bridge = aLocalNetwork({ id: "local" });

/** The kernel already has the default bridge. */
const bridges = [hostBridgeOf(bridge, [])].map(({ device, settings }) => ({
  device,
  settings,
  ports: [],
}));

export interface NetworkWorld {
  readonly clock: FakeClock;
  readonly node: NodeNetworks;
  readonly networks: Networks;
  /** As the agent and then the daemon do. */
  readonly start: () => void;
  readonly calls: readonly { readonly call: string; readonly fields: Record<string, unknown> }[];
  readonly applied: readonly number[];
  /** `connect bridge`. */
  readonly events: readonly string[];
  readonly ops: () => readonly NetworkOp[];
  readonly zones: () => readonly ResolverZone[];
  readonly setDump: (value: readonly NativeSandbox[]) => void;
  readonly setRefuse: (value: (op: NetworkOp) => NativeFailure | null) => void;
  readonly setBadClient: (value: string) => void;
  readonly setAway: (value: boolean) => void;
  readonly reconnect: () => void;
}

export function networkWorld(
  locals: readonly LocalNetwork[] = [bridge],
  managers: PlaceManagers = noManagers,
): NetworkWorld {
  const clock = new FakeClock();
  const calls: { readonly call: string; readonly fields: Record<string, unknown> }[] = [];
  let dump: readonly NativeSandbox[] = [];
  let refuse: (op: NetworkOp) => NativeFailure | null = () => null;
  let away = false;
  let badClient = "";
  const connectedListeners: (() => void)[] = [];
  const native = {
    get connected() {
      return !away;
    },
    call(call: string, fields: Record<string, unknown>) {
      calls.push({ call, fields });
      if (away) return Promise.reject(failure("unavailable", "the core is away"));
      if (call === "network-dump") return Promise.resolve({ sandboxes: dump, bridges, ports: [] });
      if (call === "network") {
        return Promise.resolve({ failures: (fields["ops"] as NetworkOp[]).map(refuse) });
      }
      const clients = fields["clients"] as ResolverClient[];
      if (clients.some((client) => client.containerId === badClient)) {
        const why = {
          code: "invalid",
          errno: null,
          message: "no",
          doing: "telling names",
        } as const;
        return Promise.reject(new NativeError("resolver", why));
      }
      return Promise.resolve({});
    },
    onEvent: () => () => {},
    onConnected(listener: () => void) {
      connectedListeners.push(listener);
      queueMicrotask(listener);
      return () => {};
    },
  } as unknown as NativeCore;
  const events: string[] = [];
  const node = createNodeNetworks({
    native,
    clock,
    log: silentLog,
    locals: () => locals,
    managers,
    publish: ({ action, attributes }) => events.push(`${action} ${attributes["name"]}`),
    upstreams: () => Promise.resolve(["fd00::53", "192.0.2.53"]),
  });
  const networks = node.ofTasks();
  const applied: number[] = [];
  networks.onApplied((revision) => applied.push(revision));
  const ops = () =>
    calls
      .filter((item) => item.call === "network")
      .flatMap((item) => item.fields["ops"] as NetworkOp[]);
  const zones = () =>
    calls
      .filter((item) => item.call === "resolver")
      .flatMap((item) => item.fields["zones"] as ResolverZone[]);
  return {
    clock,
    node,
    networks,
    start: () => {
      networks.start();
      node.start();
    },
    calls,
    applied,
    events,
    ops,
    zones,
    setDump: (value: readonly NativeSandbox[]) => {
      dump = value;
    },
    setRefuse: (value: typeof refuse) => {
      refuse = value;
    },
    setBadClient: (value: string) => {
      badClient = value;
    },
    setAway: (value: boolean) => {
      away = value;
    },
    reconnect: () => {
      for (const listener of connectedListeners) listener();
    },
  };
}
