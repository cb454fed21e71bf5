/** Computes what the proxy's maps say about the services that can sleep. */
import type { EndpointSleep } from "../../../wire/sleep.ts";
import type { RouteValue } from "./map-fields.ts";

export interface Sleeper extends Pick<EndpointSleep, "phase" | "ignore" | "ignoredRequests"> {
  /** The service's virtual IP on the proxies' network, at which the node holds new connections. */
  readonly address: string;
}

/** Returns the fields of a route. `isServed` is true if the port has a task. */
export function planSleep(sleeper: Sleeper, port: number, isServed: boolean): RouteValue {
  const { phase, address, ignore, ignoredRequests } = sleeper;
  // The leader may cancel an attempt to sleep, so ignored requests still reach the tasks during one.
  const isClosing = phase === "closing" && isServed;
  return {
    wake: phase === "awake" && isServed ? null : `${address}:${port}`,
    sleep: isClosing ? "closing" : phase === "awake" ? null : "asleep",
    ignores: ignore.length > 0 || ignoredRequests !== undefined,
    agents: ignoredRequests?.agents.join(",") || null,
  };
}
