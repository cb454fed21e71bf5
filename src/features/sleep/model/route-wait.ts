/** How long the clients of a route wait for a sleeping service. */
import { holdMsMax, proxyAttempts, routeWaitMsMax } from "./limits.ts";

/** Returns how long a node holds one connection of the proxy. `timeoutMs` is that of the route, if it sets one. */
export function computeProxyHoldMs(timeoutMs = 0): number {
  const { count, pauseMs } = proxyAttempts;
  const waitMs = Math.min(Math.max(timeoutMs, holdMsMax), routeWaitMsMax);
  return Math.ceil((waitMs - (count - 1) * pauseMs) / count);
}
