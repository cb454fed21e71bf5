/**
 * Holds this node's certificate and renews it through any manager before it expires, even if the
 * clock jumps.
 */
import {
  computeCertificateDigests,
  createNodeKey,
  isValidChain,
  parseIdentity,
  parseValidity,
} from "../io/cluster/certificates.ts";
import type { requestRenewal } from "../io/cluster/client.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import { present } from "../lib/assert.ts";
import { after, type Clock, type InstantMs } from "../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { SerialQueue } from "../lib/serial-queue.ts";
import { renewalAt } from "../manager/ca/renewal.ts";
import type { CertificateDigests, NodeRole } from "../model/node.ts";
import type { TrustedRoot } from "../wire/session.ts";
import { expiredText, lockedText, renewingText, unknownRootText } from "./docker-messages.ts";
import type { SwarmFiles } from "./swarm-state.ts";

/**
 * The interval for comparing the clock with the renewal time. Polling is needed because a host can
 * sleep and its clock can be set.
 */
const checkIntervalMs = 30_000;
/** The first delay after a failed renewal. It doubles up to `checkIntervalMs`. */
const retryMsMin = 1_000;

export interface CertificateOptions {
  readonly files: Pick<SwarmFiles, "saveIdentity">;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly changes: SerialQueue;
  /** Returns the addresses at which this node reaches the managers. */
  readonly managers: () => readonly string[];
  readonly request: typeof requestRenewal;
  /**
   * Signs a certificate with this node's own manager, using its local state. Returns null if the
   * node is not a manager.
   */
  readonly certifyLocally: (csrPem: string) => Promise<string | null>;
  readonly onChange: (identity: TlsIdentity) => void;
}

export class NodeCertificate {
  readonly #options: CertificateOptions;
  #identity: TlsIdentity | null;
  #validity: { readonly from: InstantMs; readonly until: InstantMs } | null;
  #renewAt: InstantMs = 0 as InstantMs;
  /** Whether an immediate renewal was requested, regardless of the certificate's age. */
  #isRenewalRequested = false;
  /** Whether the last renewal failed because a manager does not accept this node's key. */
  #isRenewalRefused = false;
  #isClosed = false;
  #retryMs = retryMsMin;
  #cancelCheck: () => void = () => {};
  #digests: CertificateDigests | null = null;
  /** The latest root that the managers sent. */
  #root: TrustedRoot | null = null;

  /** `identity` is null while the node's key is locked. */
  constructor(identity: TlsIdentity | null, options: CertificateOptions) {
    this.#identity = identity;
    this.#validity = identity && parseValidity(identity.certificatePem);
    this.#options = options;
  }

  get isLocked(): boolean {
    return this.#identity === null;
  }

  /** The node's TLS identity. Throws Docker's error while the key is locked. */
  get identity(): TlsIdentity {
    if (this.#identity === null) throw failure("unavailable", lockedText);
    return this.#identity;
  }

  get isExpired(): boolean {
    return this.#validity !== null && this.#validity.until <= this.#options.clock.now();
  }

  /** The message for an expired certificate, or null. */
  get expiryProblem(): string | null {
    if (this.#validity === null || !this.isExpired) return null;
    if (this.#isRenewalRefused) return expiredText;
    return renewingText(this.#validity.until, this.#options.clock.now());
  }

  hasRole(role: NodeRole): boolean {
    return parseIdentity(this.identity.certificatePem)?.role === role;
  }

  /** The digests by which managers identify this certificate. */
  get digests(): CertificateDigests {
    const { caPem, certificatePem } = this.identity;
    this.#digests ??= computeCertificateDigests(caPem, certificatePem);
    return this.#digests;
  }

  /**
   * Adopts the cluster's root, and renews the certificate if the current issuer did not sign it.
   */
  async applyTrustedRoot(root: TrustedRoot): Promise<void> {
    this.#root = root;
    if (this.digests.issuerKey === root.issuerKey) await this.#trustRoot();
    else this.renewSoon();
  }

  /** Generates a new key and gets a certificate for it from any manager that responds. */
  async renew(): Promise<void> {
    const key = await createNodeKey();
    const certificatePem = await this.#obtainCertificate(key.csrPem);
    const identity = { ...this.identity, certificatePem, keyPem: key.keyPem };
    if (!isValidChain(identity.caPem, certificatePem, key.keyPem)) {
      throw failure("unavailable", unknownRootText);
    }
    await this.#replace(identity);
    this.#isRenewalRequested = false;
    this.#isRenewalRefused = false;
    this.#retryMs = retryMsMin;
    this.#planRenewal();
    // A manager of an earlier release signs with the old root, so the renewal is repeated later.
    if ((this.#root?.issuerKey ?? this.digests.issuerKey) !== this.digests.issuerKey) {
      this.#renewAt = 0 as InstantMs;
    }
    await this.#trustRoot();
    // Never renew again immediately. If this clock is far ahead of the managers', every new
    // certificate already appears to be due.
    this.#scheduleCheck(this.#nextCheckTime());
  }

  /** Starts renewing the certificate automatically whenever it is due. */
  startAutoRenewal(): void {
    const { clock } = this.#options;
    if (this.#isRenewalRequested) return;
    this.#planRenewal();
    this.#scheduleCheck(this.#isDue() ? clock.now() : this.#nextCheckTime());
  }

  /** Renews the certificate now, and retries until that succeeds. */
  renewSoon(): void {
    if (this.#isRenewalRequested) return;
    this.#isRenewalRequested = true;
    this.#scheduleCheck(this.#options.clock.now());
  }

  /** Ends the automatic renewals, also those that a stopping manager or agent requests later. */
  close(): void {
    this.#isClosed = true;
    this.#cancelCheck();
  }

  /** Switches to the cluster's root once this node's certificate is valid under it. */
  async #trustRoot(): Promise<void> {
    const caPem = this.#root?.certificatePem ?? this.identity.caPem;
    const { certificatePem, keyPem } = this.identity;
    if (caPem === this.identity.caPem || !isValidChain(caPem, certificatePem, keyPem)) return;
    await this.#replace({ caPem, certificatePem, keyPem });
    this.#options.log.info({}, "this node trusts the swarm's new root certificate");
  }

  async #replace(identity: TlsIdentity): Promise<void> {
    await this.#options.files.saveIdentity(identity);
    this.#identity = identity;
    this.#digests = null;
    this.#validity = parseValidity(identity.certificatePem);
    this.#options.onChange(identity);
  }

  #planRenewal(): void {
    const { from, until } = present(this.#validity, "a certificate that can be read");
    this.#renewAt = renewalAt(from, until, this.#options.random);
  }

  /** A certificate that is not valid yet was issued while a clock was ahead. */
  #isDue(): boolean {
    const isLate = this.#options.clock.now() >= this.#renewAt;
    return this.#isRenewalRequested || isLate || !this.#isValidNow(this.identity.certificatePem);
  }

  #isValidNow(certificatePem: string): boolean {
    const isOwn = certificatePem === this.#identity?.certificatePem;
    const { from, until } = (isOwn && this.#validity) || parseValidity(certificatePem);
    const now = this.#options.clock.now();
    return from <= now && now < until;
  }

  #nextCheckTime(): InstantMs {
    const now = this.#options.clock.now();
    const next = after(now, checkIntervalMs);
    return this.#renewAt > now && this.#renewAt < next ? this.#renewAt : next;
  }

  #scheduleCheck(checkTime: InstantMs): void {
    const { clock, changes, log } = this.#options;
    this.#cancelCheck();
    if (this.#isClosed) return;
    this.#cancelCheck = clock.wakeAt(checkTime, () => {
      if (!this.#isDue()) {
        this.#scheduleCheck(this.#nextCheckTime());
        return;
      }
      let isOpen = true;
      this.#cancelCheck = () => {
        isOpen = false;
      };
      changes
        .run(async () => {
          if (isOpen) await this.renew();
        })
        .catch((error: unknown) => {
          log.warn({ error: errorMessage(error) }, "renewing this node's certificate failed");
          if (!isOpen) return;
          this.#scheduleCheck(after(clock.now(), this.#retryMs));
          this.#retryMs = Math.min(2 * this.#retryMs, checkIntervalMs);
        });
    });
  }

  async #obtainCertificate(csrPem: string): Promise<string> {
    const { managers, request, certifyLocally, log } = this.#options;
    if (!this.#isValidNow(this.identity.certificatePem)) {
      // Without valid certificates the managers cannot elect a leader, so a manager signs a new one
      // itself with the root's key.
      const selfIssued = await certifyLocally(csrPem);
      if (selfIssued !== null) {
        log.warn({}, "this manager's certificate was not valid; it issued a new one locally");
        return selfIssued;
      }
    }
    const failures: string[] = [];
    let isRefused = false;
    for (const manager of managers()) {
      try {
        const { certificatePem } = await request(manager, this.identity, csrPem);
        if (this.#isValidNow(certificatePem)) return certificatePem;
        // With such a certificate, the node could not reach the managers whose clocks are correct.
        failures.push(
          `${manager} issued a certificate that is not valid now; check the clocks of both nodes`,
        );
      } catch (error) {
        isRefused ||= error instanceof ShoalError && error.code === "unauthorized";
        failures.push(errorMessage(error));
      }
    }
    this.#isRenewalRefused = isRefused;
    throw failure(
      "unavailable",
      `no manager renewed this node's certificate: ${failures.join("; ")}`,
    );
  }
}
