/** The limits of copies of volumes between nodes. */

/** How long the other node may send nothing, and answer no ping, before a copy fails. */
export const silentMsMax = 20_000;
/** How long a connection may carry no data although the other node responds. */
export const idleMsMax: number = 5 * 60_000;
/** How often a connection is checked. */
export const watchIntervalMs = 1_000;
/** The silence after which the other node is pinged, and the time between two pings. */
export const pingIntervalMs = 4_000;
/** How long a program may keep running after its connection has ended. */
export const exitMsMax = 2_000;

/** A copy must leave this share of the target's disk free, within the two bounds in bytes. */
export const spareShare = 0.05;
export const spareBytesMin: number = 16 * 1024 ** 2;
export const spareBytesMax: number = 5 * 1024 ** 3;
