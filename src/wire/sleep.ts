/** What the leader, the nodes and their cores tell each other about services that can sleep. */
import type { PolicyLabels } from "../features/policy/model/network-policy.ts";
import type { IgnoredClients } from "../features/sleep/model/ignored-clients.ts";
import type { TrafficCount } from "./scaling.ts";

/** A node holds the new connections to such a service unless it is awake and has a serving task. */
export interface EndpointSleep {
  readonly phase: "awake" | "closing" | "asleep";
  /** Identifies the phase `closing`, which every node must answer. */
  readonly attemptId?: string;
  /** The subnets whose clients neither wake the service nor keep it awake. */
  readonly ignore: readonly string[];
  /** The same for the requests of routes. On a node of an earlier release, all requests count. */
  readonly ignoredRequests?: Omit<IgnoredClients, "subnets">;
  /** The value of `shoal.http.timeout`, if the service has that label. */
  readonly routeTimeoutMs?: number;
  /** A client that the service's network policy refuses does not wake it. */
  readonly policy: PolicyLabels;
}

export type SleepAnswer =
  /** `idleMs` is the time since the node last saw a client, or null if it has seen none. */
  | { readonly kind: "idle"; readonly idleMs: number | null }
  /** `reason` completes a sentence that begins with the node's name. */
  | { readonly kind: "busy"; readonly reason: string };

/** Earlier releases ignore these messages. */
export type SleepToManager =
  /** The node holds the service's new connections, and has counted the others since it does. */
  | {
      readonly kind: "sleep-answer";
      readonly serviceId: string;
      readonly attemptId: string;
      readonly answer: SleepAnswer;
    }
  /** A client waits for the service. The message is repeated while one does. */
  | { readonly kind: "wake"; readonly serviceId: string; readonly client: string };

/** The destinations of one service in one sandbox (native/crates/net/src/hold). */
export interface NativeHold {
  /** The service ID. */
  readonly id: string;
  readonly sandbox: string;
  readonly addresses: readonly string[];
  /** The published TCP ports. */
  readonly ports: readonly number[];
  readonly timeoutMs: number;
  readonly ignore: readonly string[];
  /** If set, only these clients are held. `ports` is null for all ports. */
  readonly clients:
    | readonly { readonly addresses: readonly string[]; readonly ports: readonly number[] | null }[]
    | null;
}

export interface HeldClient {
  /** The ID of the hold. */
  readonly id: string;
  readonly client: string;
}

export interface CountedSandbox {
  readonly sandbox: string;
  /** The addresses of this node's containers. */
  readonly localAddresses: readonly string[];
  readonly services: readonly {
    readonly id: string;
    /** The addresses of the service's tasks. */
    readonly addresses: readonly string[];
    readonly ignore: readonly string[];
  }[];
}

export type NativeSleepCall =
  /** Releases the packets of the holds that are not listed, unless `keepsOthers` is set. */
  | {
      readonly call: "hold-put";
      readonly holds: readonly NativeHold[];
      readonly keepsOthers: boolean;
    }
  | { readonly call: "hold-list" }
  | { readonly call: "connections-count"; readonly sandboxes: readonly CountedSandbox[] };

export interface NativeSleepResults {
  readonly "hold-put": Record<string, never>;
  /** The holds that have packets, each with the source of its oldest one. */
  readonly "hold-list": { readonly waiting: readonly HeldClient[] };
  /** The connections by service ID. `opened` refers to the time since the previous call. */
  readonly "connections-count": { readonly counts: Readonly<Record<string, TrafficCount>> };
}
