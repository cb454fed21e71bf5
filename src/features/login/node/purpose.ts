/** What a person signs in for. A browser supplies it, so every step checks it against the rows. */
import { failure } from "../../../lib/errors.ts";
import { siteLoginPath } from "../model/site-login.ts";

export type Purpose =
  /** `view` is the page of the dashboard to open afterwards. */
  | { readonly kind: "dashboard"; readonly view: string }
  | { readonly kind: "cli"; readonly keyId: string; readonly userName: string | null }
  | {
      readonly kind: "site";
      readonly host: string;
      readonly serviceId: string;
      readonly path: string;
      /** The browser's ID on the site's host. */
      readonly browserId: string;
    };

/**
 * @limit Logins: Path and query to which a visitor returns after signing in, in characters. A longer
 * one loses its query, or is replaced by the site's first page.
 *
 * It travels in the parameter `state`, whose length providers limit.
 */
const pathLengthMax = 700;

export function readPurpose(query: URLSearchParams): Purpose {
  const read = (name: string, pattern: RegExp): string => {
    const value = query.get(name) ?? "";
    if (pattern.test(value)) return value;
    throw failure("invalid", "this link is not complete; copy all of it, or start again");
  };
  if (query.has("key")) {
    const userName = query.has("user") ? read("user", /^[\w.@-]{1,64}$/) : null;
    return { kind: "cli", keyId: read("key", /^[0-9a-f]{64}$/), userName };
  }
  if (!query.has("site")) return { kind: "dashboard", view: toLocalPath(query.get("view")) };
  return {
    kind: "site",
    host: read("site", /^[a-z0-9.-]{1,253}$/),
    serviceId: read("service", /^[\w-]{1,64}$/),
    path: toLocalPath(query.get("return")),
    browserId: read("browser", /^[\w-]{22}$/),
  };
}

export function writePurpose(purpose: Purpose): Record<string, string> {
  switch (purpose.kind) {
    case "dashboard":
      return { view: purpose.view };
    case "cli":
      return { key: purpose.keyId, ...(purpose.userName !== null && { user: purpose.userName }) };
    case "site": {
      const { host, serviceId, path, browserId } = purpose;
      return { site: host, service: serviceId, return: path, browser: browserId };
    }
  }
}

/** Returns a path that can follow an origin without changing it. A long one loses its query. */
export function toLocalPath(text: string | null): string {
  if (text?.startsWith("/") !== true) return "/";
  const { pathname, search } = new URL(`https://host${text}`);
  if (pathname === siteLoginPath) return "/";
  return [pathname + search, pathname].find(({ length }) => length <= pathLengthMax) ?? "/";
}
