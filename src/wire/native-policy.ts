/** The operations of the native core that enforce network policy. All of them are idempotent. */
import type { PolicyPort } from "../features/policy/model/allow-from.ts";

export type PolicyOp =
  /**
   * Replaces the packet filter in a container's network namespace, and closes the TCP connections
   * that it does not allow. An empty list removes the filter.
   */
  | {
      readonly op: "policy-put";
      readonly containerId: string;
      readonly interfaces: readonly ProtectedInterface[];
    }
  /** Limits the containers of a sandbox to their own source addresses. Null removes the limit. */
  | {
      readonly op: "source-guard-put";
      readonly sandbox: string;
      readonly ports: readonly GuardedPort[] | null;
    }
  /** Keeps containers from sending to the VXLAN port of any node. Null removes the guard. */
  | { readonly op: "tunnel-guard-put"; readonly port: number | null };

/** An interface that refuses all incoming connections except the listed ones. */
export interface ProtectedInterface {
  readonly name: string;
  /** The container's own addresses on the interface. */
  readonly addresses: readonly string[];
  /** The ports that every client may use. */
  readonly openPorts: readonly PolicyPort[];
  readonly clients: readonly AllowedClients[];
}
export interface AllowedClients {
  readonly addresses: readonly string[];
  /** Null allows every protocol and port. */
  readonly ports: readonly PolicyPort[] | null;
}
export interface GuardedPort {
  readonly port: string;
  readonly mac: string;
  readonly addresses: readonly string[];
}
