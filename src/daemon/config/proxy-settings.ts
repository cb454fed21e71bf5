/** Reads the daemon's proxies from its settings and its environment. */
import { failure } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import type { Proxies } from "../../model/proxies.ts";

type Environment = Readonly<Record<string, string | undefined>>;

const proxyKeys: readonly string[] = ["http-proxy", "https-proxy", "no-proxy"];
const proxySchemes: readonly string[] = ["http:", "https:", "socks5:"];

/**
 * Moves the members of the configuration file's `proxies` object to the top level, so that they
 * match the flags of the same names.
 */
export function withFlatProxies(
  file: Readonly<Record<string, unknown>>,
): Readonly<Record<string, unknown>> {
  const { proxies = null, ...others } = file;
  if (proxies === null) return others;
  if (typeof proxies !== "object" || Array.isArray(proxies)) {
    throw failure("invalid", `proxies must be an object with the keys ${proxyKeys.join(", ")}`);
  }
  for (const key of Object.keys(proxies)) {
    if (!proxyKeys.includes(key)) {
      throw failure("invalid", `proxies has no key "${key}": use ${proxyKeys.join(", ")}`);
    }
    if (Object.hasOwn(others, key)) {
      throw failure("invalid", `${key} is specified both inside and outside of proxies`);
    }
  }
  return { ...others, ...proxies };
}

/** Each setting overrides the environment variable of the same name, as in dockerd. */
export function readProxies(
  setting: (key: string) => string | null,
  environment: Environment,
): Proxies {
  const variable = (name: string) => environment[name] || environment[name.toLowerCase()] || "";
  const proxy = (key: string, name: string) => validateProxy(key, setting(key)) ?? variable(name);
  return {
    httpProxy: proxy("http-proxy", "HTTP_PROXY"),
    httpsProxy: proxy("https-proxy", "HTTPS_PROXY"),
    noProxy: setting("no-proxy") ?? variable("NO_PROXY"),
  };
}

function validateProxy(key: string, proxy: string | null): string | null {
  if (proxy === null) return null;
  const url = proxy.includes("://") ? proxy : `http://${proxy}`;
  if (URL.canParse(url) && proxySchemes.includes(new URL(url).protocol)) return proxy;
  throw failure(
    "invalid",
    `invalid ${key} "${maskCredentials(proxy)}": use an http://, https:// or socks5:// URL, and percent-encode special characters in the password`,
  );
}
