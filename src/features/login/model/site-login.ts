/** What the HTTP proxy and the managers agree on for a site that has the label `shoal.http.login`. */

/**
 * On a host with a protected route, the proxy passes the requests for exactly this path to a manager.
 * It sends an anonymous visitor to `?service=SERVICE_ID&return=ENCODED_PATH_AND_QUERY`.
 */
export const siteLoginPath = "/.shoal/login";

/** The names of all cookies of a login begin with this text. The proxy passes none of them to a task. */
export const loginCookiePrefix = "__Host-shoal-login";

/** Services with the same rules have the same value. It changes with the rules and their issuers. */
export interface SiteLogin {
  readonly secret: string;
}
