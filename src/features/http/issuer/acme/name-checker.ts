/** Checks that a name leads to the proxies. It only explains, because NAT and CDNs can mislead it. */
import { monotonic, sleep } from "../../../../lib/clock.ts";
import { getHttpState } from "../../control/lookup.ts";
import type { NameProbe } from "../adapters/name-probe.ts";
import type { IssuerContext } from "../context.ts";
import { explainProbes, listEntries, mayProbe, validationPort } from "../decisions/name-check.ts";
import { pollMsMin, probedAddressesMax, proxiesWaitMs } from "../limits.ts";

export class NameChecker {
  readonly #context: IssuerContext;
  readonly #probe: NameProbe;

  constructor(context: IssuerContext, probe: NameProbe) {
    this.#context = context;
    this.#probe = probe;
  }

  /** Waits briefly until the proxies have received the name and the account's thumbprint. */
  async waitForProxies(name: string): Promise<void> {
    const { store, signal } = this.#context;
    const clock = monotonic(this.#context.clock);
    const deadline = clock.now() + proxiesWaitMs;
    const answered = new Set<string>();
    while (clock.now() < deadline && !signal.aborted) {
      const { serving, httpPort } = listEntries(store.view());
      const probed = serving.slice(0, probedAddressesMax);
      await Promise.all(
        probed.map(async (ip) => {
          if (answered.has(ip) || (await this.#fetch(ip, httpPort, name)) !== "answered") return;
          answered.add(ip);
        }),
      );
      if (probed.every((ip) => answered.has(ip))) return;
      await sleep(clock, pollMsMin);
    }
  }

  /** Returns the problem, or null. */
  async check(name: string): Promise<string | null> {
    let addresses: readonly string[];
    try {
      addresses = (await this.#probe.resolve(name)).toSorted().slice(0, probedAddressesMax);
    } catch (error) {
      return `the leader cannot resolve ${name} (${(error as NodeJS.ErrnoException).code})`;
    }
    const entries = listEntries(this.#context.store.view());
    const results = addresses.map(async (ip) => {
      const result = mayProbe(ip, entries) ? await this.#fetch(ip, validationPort, name) : null;
      return [ip, result] as const;
    });
    return explainProbes(name, new Map(await Promise.all(results)), entries);
  }

  #fetch(address: string, port: number, name: string) {
    const { account } = getHttpState(this.#context.store.view());
    return this.#probe.fetchToken(address, port, name, account?.thumbprint ?? "");
  }
}
