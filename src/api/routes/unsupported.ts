/**
 * Routes for unsupported API operations. Each returns an error that names the operation instead of
 * a generic 404.
 */

import { failure, type ShoalError } from "../../lib/errors.ts";
import type { Method, RouteTable } from "../route-table.ts";

/** The methods and paths as they appear in the Engine API reference. */
const operations: readonly (readonly [Method, string])[] = [["PUT", "/volumes/{name}"]];

export function unsupportedRoutes(routes: RouteTable): void {
  for (const [method, path] of operations) {
    const pattern = path.replaceAll(/\{(\w+)\}/g, ":$1");
    routes.add(
      { method, path: pattern, action: "update", resource: "volume", role: "admin" },
      async () => {
        throw unsupported(method, path);
      },
    );
  }
}

/**
 * Creates a "not-implemented" error such as "PUT volumes/{name} is not supported by this
 * version of shoal".
 */
export function unsupported(method: Method, path: string): ShoalError {
  const verb = method === "POST" ? "" : `${method} `;
  return failure(
    "not-implemented",
    `${verb}${path.slice(1)} is not supported by this version of shoal`,
  );
}
