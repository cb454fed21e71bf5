/** Resolves a name and fetches a test token, as a certificate authority would. */
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { challengePathPrefix } from "../../model/proxy.ts";
import type { ProbeResult } from "../decisions/name-check.ts";
import { probeMs } from "../limits.ts";

export interface NameProbe {
  /** Returns no address if the name has no record. Rejects if no name server answers. */
  resolve(name: string): Promise<readonly string[]>;
  fetchToken(address: string, port: number, name: string, thumbprint: string): Promise<ProbeResult>;
}

const testToken = "shoal-check";

export const systemProbe: NameProbe = {
  async resolve(name) {
    // Unlike getaddrinfo, this ignores /etc/hosts and holds no thread of the pool.
    const resolver = new Resolver({ timeout: probeMs, tries: 1 });
    const results = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
    const addresses = results.flatMap((one) => (one.status === "fulfilled" ? one.value : []));
    for (const one of addresses.length === 0 ? results : []) {
      if (one.status === "rejected" && !["ENOTFOUND", "ENODATA"].includes(one.reason.code)) {
        throw one.reason;
      }
    }
    return addresses;
  },

  async fetchToken(address, port, name, thumbprint) {
    const expected = `${testToken}.${thumbprint}`;
    const outgoing = request({
      host: address,
      port,
      path: challengePathPrefix + testToken,
      headers: { host: name },
      agent: false,
      signal: AbortSignal.timeout(probeMs),
    }).on("error", () => {});
    try {
      const [response] = (await once(outgoing.end(), "response")) as [IncomingMessage];
      let text = "";
      for await (const chunk of response) {
        text += String(chunk);
        if (text.length > expected.length + 2) break;
      }
      return text.trim() === expected ? "answered" : "wrong-answer";
    } catch (error) {
      const { code = "" } = error as NodeJS.ErrnoException;
      return ["ENETUNREACH", "EADDRNOTAVAIL", "EAFNOSUPPORT"].includes(code) ? "unknown" : "closed";
    } finally {
      outgoing.destroy();
    }
  },
};
