/**
 * The TLS listener on which users reach a manager's API. It is open while the node is a manager of
 * a swarm that has a certificate authority for users, and it needs no certificates from the operator.
 */

import { createPublicKey, type KeyObject } from "node:crypto";
import type { Server as TlsServer } from "node:https";
import type { TLSSocket } from "node:tls";
import type { ApiServer, Intercept } from "../../../api/api-server.ts";
import type { Caller } from "../../../backend/requests.ts";
import type { ConnectionLimit } from "../../../io/connections/connection-limit.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { isUnspecifiedHost, unmapIpv4Address } from "../../../lib/host-port.ts";
import type { Log } from "../../../lib/log.ts";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { findCluster } from "../../../manager/common/lookup.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { defaultUserPort, listTrustedAuthorities } from "../model/user.ts";
import { issueServerCertificate, readClientCredential } from "./adapters/user-certificates.ts";

interface Address {
  readonly host: string;
  readonly port: number;
}
interface OpenListener {
  readonly server: TlsServer;
  /** The issuer and the names of the server certificate, joined by spaces. */
  subject: string;
}

export class UserListener {
  readonly #swarm: SwarmNode;
  readonly #configured: Address | null;
  readonly #log: Log;
  readonly #changes = new SerialQueue();
  #api: Pick<ApiServer, "listenForUsers"> | null = null;
  #limit: ConnectionLimit | null = null;
  #intercept: Intercept | undefined;
  #listener: OpenListener | null = null;
  #trustedKeys: readonly KeyObject[] = [];
  #problem: string | null = null;

  /** If `configured` is null, the listener uses the swarm's listen address and the default port. */
  constructor(swarm: SwarmNode, configured: Address | null, log: Log) {
    this.#swarm = swarm;
    this.#configured = configured;
    this.#log = log;
    let unwatch = () => {};
    swarm.onManager((manager) => {
      unwatch();
      unwatch =
        manager?.store.watch(({ changes }) => {
          if (changes.some(({ table }) => table === "clusters")) void this.#reconcile();
        }) ?? (() => {});
      void this.#reconcile();
    });
  }

  async start(
    api: Pick<ApiServer, "listenForUsers">,
    limit: ConnectionLimit,
    intercept?: Intercept,
  ): Promise<void> {
    this.#intercept = intercept;
    this.#api = api;
    this.#limit = limit;
    await this.#reconcile();
  }

  async close(): Promise<void> {
    this.#api = null;
    await this.#reconcile();
  }

  /** Returns the address for a user's context. Throws if the listener cannot be opened. */
  async requireAddress(): Promise<Address> {
    await this.#reconcile();
    if (this.#listener === null) {
      throw failure("unavailable", this.#problem ?? "this manager does not accept users yet");
    }
    const { host, port } = this.#listenAddress();
    return { host: isUnspecifiedHost(host) ? this.#swarm.local().nodeAddress : host, port };
  }

  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[] {
    return this.#problem === null ? [] : [`WARNING: ${this.#problem}`];
  }

  #listenAddress(): Address {
    const host = this.#swarm.state()?.listenHost ?? "0.0.0.0";
    return this.#configured ?? { host, port: defaultUserPort };
  }

  #reconcile(): Promise<void> {
    return this.#changes.run(async () => {
      try {
        await this.#apply();
        this.#problem = null;
      } catch (error) {
        this.#problem = `users cannot connect to this manager: ${errorMessage(error)}; free the address or choose another one with --user-addr, and restart the daemon`;
        this.#log.error({ error: errorMessage(error) }, "opening the listener for users failed");
      }
    });
  }

  async #apply(): Promise<void> {
    const api = this.#api;
    const view = api === null ? undefined : this.#swarm.managerOrNull()?.store.view();
    const authority = view && findCluster(view)?.userAuthority;
    if (this.#listener !== null && authority === undefined) {
      this.#listener.server.close().closeAllConnections();
      this.#listener = null;
    }
    if (api === null || authority === undefined) return;
    const address = this.#listenAddress();
    const names = [
      this.#swarm.local().nodeAddress,
      ...(isUnspecifiedHost(address.host) ? ["localhost", "127.0.0.1", "::1"] : [address.host]),
      ...authority.hosts,
    ];
    this.#trustedKeys = listTrustedAuthorities(authority).map(({ certificatePem }) =>
      createPublicKey(certificatePem),
    );
    const subject = [authority.certificatePem, ...names].join(" ");
    if (this.#listener?.subject === subject) return;
    const identity = await issueServerCertificate(authority, names);
    // The authority is not announced to clients. They would otherwise withhold a certificate of
    // another authority, and the error could not explain what is wrong with it.
    if (this.#listener !== null) {
      this.#listener.server.setSecureContext({ ...identity, minVersion: "TLSv1.2" });
      this.#listener.subject = subject;
      return;
    }
    const server = await api.listenForUsers(
      { ...address, ...identity },
      (socket) => identifyUser(socket, this.#trustedKeys),
      (opened) => this.#limit?.guardHttp(opened),
      this.#intercept,
    );
    this.#listener = { server, subject };
    this.#log.info({ ...address }, "API listening for users");
  }
}

function identifyUser(socket: TLSSocket, trustedKeys: readonly KeyObject[]): Caller {
  const credential = readClientCredential(socket, trustedKeys);
  return { kind: "user", address: unmapIpv4Address(socket.remoteAddress), credential };
}
