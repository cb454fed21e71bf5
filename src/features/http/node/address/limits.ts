/** The times of the shared address, in milliseconds. */

/** The kernel removes the address after this time, unless the daemon renews it. */
export const addressLifetimeMs = 30_000;
/** How often the holder renews and announces the address, or tries again to add it. */
export const renewalIntervalMs = 3_000;
/** While the previous holder may still answer for the address, it is announced this often. */
export const takeoverIntervalMs = 1_000;
export const arpingTimeoutMs = 5_000;
