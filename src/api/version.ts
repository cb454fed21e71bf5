/**
 * Determines the Engine API version of a request from its path prefix. See
 * api/server/middleware/version.go in moby.
 */
import { failure } from "../lib/errors.ts";

export const apiVersion = "1.52";
export const minApiVersion = "1.24";
/** The first Docker release with this API version. */
const dockerRelease = "29.0.0";

/** Returns the server's version for tools that compare it with Docker's releases, such as Testcontainers and cAdvisor. */
export function comparableVersion(shoalVersion: string): string {
  return `${dockerRelease}+shoal.${shoalVersion}`;
}

const versionPrefix = /^\/v([0-9]+(?:\.[0-9.]*)?)(?=\/|\?|$)/;

/** Removes the version prefix from a URL, if it has one. */
export function withoutVersion(url: string): string {
  const rest = url.replace(versionPrefix, "");
  return rest.startsWith("/") ? rest : `/${rest}`;
}

/**
 * Returns the API version in the URL, or the latest version if there is none. Throws
 * ShoalError("invalid") for an unsupported version.
 */
export function parseApiVersion(url: string): string {
  const requested = versionPrefix.exec(url)?.[1];
  if (requested === undefined) return apiVersion;
  if (compareVersions(requested, apiVersion) > 0) {
    throw failure(
      "invalid",
      `client version ${requested} is too new. Maximum supported API version is ${apiVersion}`,
    );
  }
  if (compareVersions(requested, minApiVersion) < 0) {
    throw failure(
      "invalid",
      `client version ${requested} is too old. Minimum supported API version is ${minApiVersion}, please upgrade your client to a newer version`,
    );
  }
  return requested;
}

/**
 * Compares two versions numerically, component by component. Returns a negative number if `a` is
 * older.
 */
export function compareVersions(a: string, b: string): number {
  const left = a.split(".");
  const right = b.split(".");
  for (let part = 0; part < Math.max(left.length, right.length); part++) {
    const difference = Number(left[part] ?? 0) - Number(right[part] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}

/** Feature checks for the API version of a request. */
export interface ClientVersion {
  /** Returns true if the client supports features that were added in `version`. */
  supports(version: string): boolean;
  /**
   * Returns true if the client still expects fields that were removed in `version`. Unversioned
   * requests keep removed fields, so that upgrading the daemon does not break scripts.
   */
  expectsFieldsRemovedIn(version: string): boolean;
}

/** Reads the version from the original URL of a request. */
export function clientVersion(url: string): ClientVersion {
  const requested = parseApiVersion(url);
  const supports = (version: string) => compareVersions(requested, version) >= 0;
  return {
    supports,
    expectsFieldsRemovedIn: (version) => !supports(version) || !versionPrefix.test(url),
  };
}
