/** The limits of the certificate issuer. */
export const minuteMs = 60_000;
export const hourMs: number = 60 * minuteMs;
export const dayMs: number = 24 * hourMs;

export const internalLifetimeMs: number = 90 * dayMs;
/**
 * @limit Certificates of sites: Key and chain of a site's certificate, in bytes. A larger one gets
 * a reason in `shoal http ls`.
 *
 * A proxy must receive both in one command.
 */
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

/**
 * @limit Certificates of sites: Orders with HTTP challenges at a time. Each DNS job serves one
 * more. Renewals come before new names.
 */
export const ordersMax = 8;
/** The number of checks of names and requests for renewal information under way, and of revocations. */
export const inquiriesMax = 4;
/**
 * @limit Certificates of sites: Request to an ACME server, in milliseconds. The next attempt
 * continues the same order.
 */
export const requestMs = 30_000;
export const responseBytesMax = 1_000_000;
export const nonceRetriesMax = 20;
/** For this long after a certificate authority has failed, other hosts do not ask it. */
export const outagePauseMs = 2_000;
/**
 * @limit Certificates of sites: Wait for a validation or a certificate, in milliseconds. The next
 * attempt continues the same order.
 */
export const orderStepMs = 120_000;
export const pollMsMin = 200;
export const pollMsMax = 5_000;
/** The extent of the search for an order whose URL was not stored. */
export const orderPagesMax = 100;
export const ordersSearchedMax = 200;
/**
 * @limit Certificates of sites: Run of a DNS job, in milliseconds. The run is stopped. A new leader
 * begins the wait again.
 *
 * How long a run of a DNS job may take, and how long the issuer waits for another run to end.
 */
export const jobRunMs = 600_000;

/**
 * @limit Certificates of sites: Failed validations of a name in an hour. `shoal http renew` does
 * not lift it.
 *
 * Let's Encrypt refuses a name after five failed validations in an hour.
 */
export const failedValidationsPerHourMax = 4;
/** The first delay, the factor for each further failure, and the longest delay. */
export interface Backoff {
  readonly firstMs: number;
  readonly factor: number;
  readonly longestMs: number;
}
export const validationBackoff: Backoff = { firstMs: minuteMs, factor: 4, longestMs: 12 * hourMs };
export const refusalBackoff: Backoff = { firstMs: minuteMs, factor: 2, longestMs: 6 * hourMs };
export const outageBackoff: Backoff = { firstMs: 5_000, factor: 2, longestMs: 15 * minuteMs };
export const retryAfterMsMax: number = 7 * dayMs;

/** How often a certificate authority is asked for renewal information, unless it says otherwise. */
export const renewalInfoMs: number = 6 * hourMs;
/** The deadline of a DNS query, and of a request for a test token. */
export const probeMs = 2_000;
/** How long an attempt waits until the proxies answer a test token. */
export const proxiesWaitMs = 5_000;
export const probedAddressesMax = 16;
/** How often a name is checked after its first failed validations, and after later ones. */
export const earlyRecheckMs = 10_000;
export const lateRecheckMs: number = minuteMs;
