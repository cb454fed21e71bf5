/**
 * Selects the proxy for a request from environment variables, following Go's rules
 * (golang.org/x/net/http/httpproxy).
 */
import { BlockList, isIP } from "node:net";

export type Environment = Readonly<Record<string, string | undefined>>;

/** Returns the proxy URL to use for `url`, or null for a direct connection. */
export function proxyFor(url: URL, environment: Environment): string | null {
  const host = url.hostname.replace(/^\[|\]$/g, "").toLowerCase();
  const port = url.port || (url.protocol === "https:" ? "443" : "80");
  if (host === "localhost" || isInCidr(host, "127.0.0.0/8") || host === "::1") return null;
  const getVariable = (name: string) => environment[name] || environment[name.toLowerCase()] || "";
  const proxy = getVariable(url.protocol === "https:" ? "HTTPS_PROXY" : "HTTP_PROXY");
  if (proxy === "") return null;
  const noProxyEntries = getVariable("NO_PROXY").split(",");
  if (noProxyEntries.some((text) => matchesNoProxyEntry(text.trim().toLowerCase(), host, port)))
    return null;
  return proxy.includes("://") ? proxy : `http://${proxy}`;
}

function matchesNoProxyEntry(entry: string, host: string, port: string): boolean {
  if (entry === "") return false;
  if (entry === "*") return true;
  if (entry.includes("/")) return isInCidr(host, entry);
  const [, name = entry, entryPort] = /^(.*?):(\d+)$/.exec(entry) ?? [];
  if (isIP(entry) === 0 && entryPort !== undefined && entryPort !== port) return false;
  const entryHost = isIP(entry) === 0 ? name : entry;
  if (isIP(host) !== 0) return host === entryHost;
  const domain = entryHost.replace(/^\*?\./, "");
  // An entry with a leading dot matches only subdomains.
  return host.endsWith(`.${domain}`) || (domain === entryHost && host === domain);
}

/** Returns true if the address is in the CIDR block. Returns false if either is invalid. */
export function isInCidr(address: string, block: string): boolean {
  const [base = "", prefix = ""] = block.split("/");
  const family = isIP(base);
  if (family === 0 || isIP(address) !== family || !/^\d{1,3}$/.test(prefix)) return false;
  const bits = Number(prefix);
  if (bits > (family === 4 ? 32 : 128)) return false;
  const type = family === 4 ? "ipv4" : "ipv6";
  const list = new BlockList();
  list.addSubnet(base, bits, type);
  return list.check(address, type);
}
