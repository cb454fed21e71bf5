/** Default values, most of which match Docker's. */

import type { ClusterSpec } from "./cluster.ts";
import type { UpdateConfig } from "./service.ts";
import type { RestartPolicy } from "./task.ts";

/** The host's address on the point-to-point uplink of a sandbox. */
export const uplinkHostAddress = "169.254.127.1";
export const nsPerSecond = 1_000_000_000;
export const defaultStopGraceNs: number = 10 * nsPerSecond;
export const defaultRestart: {
  readonly [K in keyof RestartPolicy]: NonNullable<RestartPolicy[K]>;
} = { condition: "any", delayNs: 5 * nsPerSecond, maxAttempts: 0, windowNs: 0 };
export const defaultUpdate: UpdateConfig = {
  parallelism: 1,
  delayNs: 0,
  failureAction: "pause",
  monitorNs: 5 * nsPerSecond,
  maxFailureRatio: 0,
  order: "stop-first",
};
export const defaultClusterSpec: ClusterSpec = {
  name: "default",
  labels: {},
  taskHistoryLimit: 5,
  snapshotInterval: 10_000,
  keepOldSnapshots: 0,
  logEntriesForSlowFollowers: 500,
  electionTick: 10,
  heartbeatTick: 1,
  heartbeatPeriodNs: 5 * nsPerSecond,
  nodeCertExpiryNs: 90 * 24 * 3600 * nsPerSecond,
  autoLockManagers: false,
};
export const defaultAddressPool = "10.0.0.0/8";
export const defaultSubnetSize = 24;
export const defaultDataPathPort = 4789;
/** The ports of a swarm that `shoal import docker` creates while Docker's uses the default ones. */
export const importClusterPort = 2477;
export const importDataPathPort = 4791;

/** Where a node keeps its persistent state. */
export const defaultDataRoot = "/var/lib/shoal";

/** The directories with CDI specifications. A later one overrides an earlier one. */
export const cdiSpecDirectories: readonly string[] = ["/etc/cdi", "/var/run/cdi"];

/** The TCP port on which nodes reach each other. */
export const defaultClusterPort = 2377;

/** The prefix length of the subnets that come from an IPv6 address pool of the swarm. */
export const ipv6SubnetSize = 64;
