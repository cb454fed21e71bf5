/** Reports what keeps an entry node's HTTP proxy from serving, such as a port that is taken. */

import { classifyInfoWarning } from "../model/api-text.ts";
import type { Finding } from "./types.ts";

/** Only the daemon knows the proxy's ports and their users, so the findings come from its warnings. */
export function httpProxyFindings(daemonWarnings: readonly string[]): readonly Finding[] {
  return daemonWarnings.flatMap((warning): Finding[] => {
    const found = classifyInfoWarning(warning);
    if (found?.kind !== "http-proxy") return [];
    const advice =
      "The daemon tries again by itself. `shoal swarm update` has flags that change the proxy's ports, address and nodes.";
    return [{ check: "http proxy", status: "warning", message: found.message, advice }];
  });
}
