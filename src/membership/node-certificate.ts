/** This node's certificate: renewed in time from any manager, on a clock that may jump. */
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
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { SerialQueue } from "../lib/serial-queue.ts";
import { renewalAt } from "../manager/ca/renewal.ts";
import type { CertificateDigests, NodeRole } from "../model/node.ts";
import type { TrustedRoot } from "../wire/session.ts";
import { lockedText, strangerText } from "./docker-messages.ts";
import type { SwarmFiles } from "./swarm-state.ts";

/** How often the clock is compared with the time of renewal, in ms: a machine may sleep, and clocks are set. */
const lookMs = 30_000;

export interface CertificateOptions {
  readonly files: Pick<SwarmFiles, "saveIdentity">;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly changes: SerialQueue;
  /** Managers as this node reaches them. */
  readonly managers: () => readonly string[];
  readonly request: typeof requestRenewal;
  /** Has this node's own manager certify its key, from what it knows; null where there is none. */
  readonly certifyHere: (csrPem: string) => Promise<string | null>;
  readonly onChange: (identity: TlsIdentity) => void;
}

export class NodeCertificate {
  readonly #options: CertificateOptions;
  #identity: TlsIdentity | null;
  #validity: { readonly from: InstantMs; readonly until: InstantMs } | null;
  #renewAt: InstantMs = 0 as InstantMs;
  /** Another certificate is wanted at once, whatever the age of this one. */
  #isWanted = false;
  #cancelLook: () => void = () => {};
  #held: CertificateDigests | null = null;
  /** The root that managers told last. */
  #root: TrustedRoot | null = null;

  /** `identity`: null while the node's key is locked. */
  constructor(identity: TlsIdentity | null, options: CertificateOptions) {
    this.#identity = identity;
    this.#validity = identity && parseValidity(identity.certificatePem);
    this.#options = options;
  }

  get isLocked(): boolean {
    return this.#identity === null;
  }

  /** Throws docker's words while the key is locked. */
  get identity(): TlsIdentity {
    if (this.#identity === null) throw failure("unavailable", lockedText);
    return this.#identity;
  }

  get isExpired(): boolean {
    return this.#validity !== null && this.#validity.until <= this.#options.clock.now();
  }

  isFor(role: NodeRole): boolean {
    return parseIdentity(this.identity.certificatePem)?.role === role;
  }

  /** The certificate as managers know it. */
  get held(): CertificateDigests {
    const { caPem, certificatePem } = this.identity;
    this.#held ??= computeCertificateDigests(caPem, certificatePem);
    return this.#held;
  }

  /** Trusts the cluster's root, and gets a certificate of whoever signs now. */
  async follow(root: TrustedRoot): Promise<void> {
    this.#root = root;
    if (this.held.issuerKey === root.issuerKey) await this.#trustRoot();
    else this.renewSoon();
  }

  /** Gets a certificate for a new key, from any manager that answers. */
  async renew(): Promise<void> {
    const key = await createNodeKey();
    const certificatePem = await this.#certify(key.csrPem);
    const identity = { ...this.identity, certificatePem, keyPem: key.keyPem };
    if (!isValidChain(identity.caPem, certificatePem, key.keyPem)) {
      throw failure("unavailable", strangerText);
    }
    await this.#replace(identity);
    this.#isWanted = false;
    this.#plan();
    // A manager of an earlier release signs with the root that it knows: another one is asked later.
    if ((this.#root?.issuerKey ?? this.held.issuerKey) !== this.held.issuerKey) {
      this.#renewAt = this.#options.clock.now();
    }
    await this.#trustRoot();
    // Never at once: on a clock that is far ahead of the managers' every new certificate is an old one.
    this.#lookAt(this.#nextLook());
  }

  /** Renews the certificate from now on whenever it is time. */
  keep(): void {
    const { clock } = this.#options;
    if (this.#isWanted) return;
    this.#plan();
    this.#lookAt(clock.now() < this.#renewAt ? this.#nextLook() : clock.now());
  }

  /** Renews the certificate now, and again and again until that succeeds. */
  renewSoon(): void {
    if (this.#isWanted) return;
    this.#isWanted = true;
    this.#renewAt = this.#options.clock.now();
    this.#lookAt(this.#renewAt);
  }

  close(): void {
    this.#cancelLook();
  }

  /** Trusts the cluster's root as soon as this node's own certificate is good under it. */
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
    this.#held = null;
    this.#validity = parseValidity(identity.certificatePem);
    this.#options.onChange(identity);
  }

  #plan(): void {
    const { from, until } = present(this.#validity, "a certificate that can be read");
    this.#renewAt = renewalAt(from, until, this.#options.random);
  }

  #nextLook(): InstantMs {
    const now = this.#options.clock.now();
    const next = after(now, lookMs);
    return this.#renewAt > now && this.#renewAt < next ? this.#renewAt : next;
  }

  #lookAt(at: InstantMs): void {
    const { clock, changes, log } = this.#options;
    this.#cancelLook();
    this.#cancelLook = clock.wakeAt(at, () => {
      if (clock.now() < this.#renewAt) {
        this.#lookAt(this.#nextLook());
        return;
      }
      let isOpen = true;
      this.#cancelLook = () => {
        isOpen = false;
      };
      changes
        .run(async () => {
          if (isOpen) await this.renew();
        })
        .catch((error: unknown) => {
          log.warn({ error: errorMessage(error) }, "renewing this node's certificate failed");
          if (isOpen) this.#lookAt(this.#nextLook());
        });
    });
  }

  async #certify(csrPem: string): Promise<string> {
    const { managers, request, certifyHere, log } = this.#options;
    if (this.isExpired) {
      // Other nodes refuse an expired certificate, so a manager signs a new one with the root's key, which it has.
      const own = await certifyHere(csrPem);
      if (own !== null) {
        log.warn({}, "this manager's certificate had expired; it certified itself");
        return own;
      }
    }
    const failures: string[] = [];
    for (const manager of managers()) {
      try {
        return (await request(manager, this.identity, csrPem)).certificatePem;
      } catch (error) {
        failures.push(errorMessage(error));
      }
    }
    throw failure(
      "unavailable",
      `no manager renewed this node's certificate: ${failures.join("; ")}`,
    );
  }
}
