/**
 * Holds the swarm's shared address while the leader's last word assigns it to this node and the
 * proxy serves. It needs no quorum to keep the address, and ARP tells it when it has been replaced.
 */
import type { HostAddress } from "../../../../io/host/shared-address.ts";
import { after, type Clock, type InstantMs, monotonic } from "../../../../lib/clock.ts";
import { CoalescedJob } from "../../../../lib/coalesced-job.ts";
import { errorMessage, failure } from "../../../../lib/errors.ts";
import { lastAddress, parseCidr, parseIpv4 } from "../../../../lib/ipv4.ts";
import type { Log } from "../../../../lib/log.ts";
import type { SharedAddressStatus } from "../../../../model/node.ts";
import type { ProxySettings } from "../../../../wire/http.ts";
import type { HttpProxy } from "../proxy.ts";
import type { Lan } from "./lan.ts";
import { addressLifetimeMs, renewalIntervalMs, takeoverIntervalMs } from "./limits.ts";

type Claim = NonNullable<ProxySettings["address"]>;

export interface SharedAddressOptions {
  readonly proxy: Pick<HttpProxy, "settings" | "status" | "isIsolated">;
  readonly lan: Lan;
  readonly clock: Clock;
  readonly log: Log;
}
export interface LeaderSession {
  isConnected(): boolean;
  refreshDescription(): void;
}

export class SharedAddress {
  readonly #options: SharedAddressOptions;
  readonly #clock: Clock;
  readonly #job = new CoalescedJob(() => this.#runPass());
  /** Null before `start` and after `close`. */
  #session: LeaderSession | null = null;
  /** The address that this daemon or the previous one may have added. */
  #addedIp: string | null;
  #addedAt: InstantMs | null = null;
  #status: SharedAddressStatus | undefined;
  #announcementProblem: string | null = null;
  #cancelTimer: () => void = () => {};

  constructor(options: SharedAddressOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#addedIp = options.proxy.settings?.address?.ip ?? null;
  }

  /** Undefined unless this node is to hold the address. */
  get status(): SharedAddressStatus | undefined {
    return this.#status;
  }

  start(session: LeaderSession): void {
    this.#session = session;
    void this.#job.run();
  }

  /** Follows a change of the proxy's settings or status. It never rejects. */
  update(): Promise<void> {
    return this.#getClaim()?.ip === this.#status?.ip ? this.#job.idle() : this.#job.run();
  }

  /** The address stays until it expires, so that the next daemon can renew it. */
  close(): void {
    this.#session = null;
    this.#cancelTimer();
  }

  #getClaim(): Claim | null {
    const { settings, status } = this.#options.proxy;
    return status?.isServing ? (settings?.address ?? null) : null;
  }

  async #runPass(): Promise<void> {
    if (this.#session === null) return;
    this.#cancelTimer();
    const startedAt = this.#clock.now();
    const claim = this.#getClaim();
    if (claim?.ip !== this.#addedIp) await this.#release();
    if (claim === null) return this.#setStatus(undefined);
    const problem = await this.#hold(claim).then(() => this.#announcementProblem, errorMessage);
    this.#setStatus({ ip: claim.ip, isHeld: this.#addedIp === claim.ip, problem });
    if (this.#session === null) return;
    // `update` does not notice a claim that ended before its first status.
    if (this.#getClaim()?.ip !== claim.ip) return void this.#job.run();
    const isRecent = this.#addedAt !== null && startedAt - this.#addedAt < addressLifetimeMs;
    const next = after(startedAt, isRecent ? takeoverIntervalMs : renewalIntervalMs);
    this.#cancelTimer = this.#clock.wakeAt(next, () => void this.#job.run());
  }

  async #hold({ ip, isTakeover }: Claim): Promise<void> {
    const { lan, log } = this.#options;
    const addresses = await lan.listAddresses();
    const held = addresses.find((address) => address.ip === ip && address.isShared);
    this.#addedIp = held?.ip ?? null;
    const device = held?.device ?? chooseDevice(ip, addresses);
    const isConnected = this.#session?.isConnected() === true;
    if (!isConnected || (held === undefined && !isTakeover)) {
      // A probe that cannot be sent is no reason to give the address up.
      const other = await (held === undefined
        ? lan.probe(ip, device, 2)
        : lan.probe(ip, device, 1).catch(() => null));
      if (other !== null) {
        await this.#release();
        const advice = isTakeover
          ? "this node has no session with the leader, which may have moved it"
          : "choose a free one with `shoal swarm update --http-address`";
        throw failure("conflict", `the host ${other} already answers for it; ${advice}`);
      }
    }
    if (this.#getClaim()?.ip !== ip) return;
    await lan.renew(ip, device);
    this.#addedIp = ip;
    if (held === undefined) {
      this.#addedAt = this.#clock.now();
      log.info({ ip, device }, "added the shared HTTP address");
    }
    // The leader has probably moved the address to a node that this one cannot hear. It is kept, because
    // this node may instead be the last one that is running.
    if (this.#options.proxy.isIsolated) return;
    // Announcing it each time corrects the neighbors that have heard an earlier holder since.
    // `arping` then waits for a second, which must not delay a removal.
    void lan
      .announce(ip, device)
      .then(() => null, errorMessage)
      .then((problem) => {
        this.#announcementProblem = problem;
      });
  }

  async #release(): Promise<void> {
    const { lan, log } = this.#options;
    const ip = this.#addedIp;
    if (ip === null) return;
    this.#addedIp = null;
    this.#addedAt = null;
    await lan.remove(ip).then(
      () => log.info({ ip }, "released the shared HTTP address"),
      (error: unknown) =>
        log.warn({ ip, error: errorMessage(error) }, "the shared HTTP address is left to expire"),
    );
  }

  #setStatus(status: SharedAddressStatus | undefined): void {
    if (JSON.stringify(status) === JSON.stringify(this.#status)) return;
    if (status?.problem) {
      const fields = { ip: status.ip, error: status.problem };
      this.#options.log.warn(fields, "the shared HTTP address has a problem");
    }
    this.#status = status;
    this.#session?.refreshDescription();
  }
}

/** Returns the interface with the smallest subnet that contains the address. */
function chooseDevice(ip: string, addresses: readonly HostAddress[]): string {
  const advice = "choose a free address of the nodes' LAN with `shoal swarm update --http-address`";
  const own = addresses.find((address) => address.ip === ip);
  if (own !== undefined) {
    throw failure("conflict", `it is already configured on this node's ${own.device}; ${advice}`);
  }
  const wanted = parseIpv4(ip);
  const [connected] = addresses
    .filter((address) => {
      const block = parseCidr(`${address.ip}/${address.prefixLength}`)?.block;
      if (!address.usesArp || block === undefined || wanted === null) return false;
      // The first and the last address of a subnet name the network and its broadcasts.
      return wanted > block.base && wanted < lastAddress(block);
    })
    .sort((a, b) => b.prefixLength - a.prefixLength);
  if (connected !== undefined) return connected.device;
  throw failure(
    "unavailable",
    `it is not a host address in the subnet of any Ethernet interface of this node; ${advice}`,
  );
}
