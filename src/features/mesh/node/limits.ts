/** The intervals and thresholds with which a node finds and watches its paths. */

/** How often the node reads the replies to its pings and decides. */
export const tickMs = 500;
/** The interval of pings on a path that answers. A path that has missed one is pinged at each tick. */
export const pingIntervalMs = 1_000;
/**
 * @limit Mesh: Peers that a node pings every second. With more, the interval grows, and so does the
 * time until a failed path is noticed.
 */
export const peersAtFullRateMax = 250;
/** The interval of pings to relays that are not needed, and on paths that have long been dead. */
export const slowPingIntervalMs = 5_000;
export const pingBytes = 44;

/** A path is left after this many missed pings, if another one answers. A switch loses nothing. */
export const missesToSwitch = 2;
/** After this many, and with no other path, the peer's tasks get no new connections. */
export const missesToGiveUp = 4;
/** After this many on the direct path, other endpoints are tried. */
export const missesToRedial = 5;
export const missesToSlowDown = 60;
/** The direct path replaces a relay after this many answers in a row. */
export const answersToReturn = 3;

/** The time for which an endpoint is tried, at first and after `fastDials` attempts. */
export const fastDialMs = 1_500;
export const fastDials = 8;
/** Routers keep a mapping for 30 s, so the attempts of two nodes behind NAT still meet. */
export const slowDialMs = 8_000;

export const mtuIntervalMs = 30_000;
/** A size counts as too large after it was lost beside this many small pings that were answered. */
export const mtuRounds = 5;
/** WireGuard pads packets to multiples of 16 bytes. */
export const mtuSteps: readonly number[] = [
  1408, 1392, 1376, 1360, 1344, 1328, 1312, 1280, 1248, 1200, 1136, 1024, 896, 768, 576,
];
/** The bytes that WireGuard adds to a packet over IPv6. */
export const wireGuardOverheadBytes = 80;
export const underlayMtuMax = 1500;

/** The delay before the interface is set up again after a failure. */
export const setupRetryMs = 2_000;
/** How long the first tasks of a node wait for its paths. */
export const firstPathsMsMax = 5_000;
/** How long a path must be missing before the node reports the condition `mesh`. */
export const conditionOnsetMs = 10_000;
/** After the mesh is switched off, its interface stays for open connections, but at most this long. */
export const drainMsMax: number = 60 * 60 * 1_000;
export const drainPollMs = 2_000;
