/** The limits of the certificate issuer. */
export const minuteMs = 60_000;
export const hourMs: number = 60 * minuteMs;
export const dayMs: number = 24 * hourMs;

export const internalLifetimeMs: number = 90 * dayMs;
/** The size of a key with its chain. A proxy must receive both in one command. */
export const pemBytesMax = 24_000;
/** The longest warning before the certificate of a secret expires. */
export const expiryWarningMsMax: number = 21 * dayMs;
/** Clocks that differ by less are considered equal. */
export const clockToleranceMs: number = 5 * minuteMs;

/** The number of hosts whose writes can be under way. They share log entries. */
export const localWorkMax = 128;
export const groupsPerEntryMax = 32;
/** The wait after a write has failed. */
export const writeRetryMs = 1_000;
