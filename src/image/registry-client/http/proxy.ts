/** Which proxy a request goes through, by the environment as Go's programs read it (golang.org/x/net/http/httpproxy). */
import { BlockList, isIP } from "node:net";

export type Environment = Readonly<Record<string, string | undefined>>;

/** The proxy's URL for `url`; null: none. */
export function proxyFor(url: URL, environment: Environment): string | null {
  const host = url.hostname.replace(/^\[|\]$/g, "").toLowerCase();
  const port = url.port || (url.protocol === "https:" ? "443" : "80");
  if (host === "localhost" || isWithin(host, "127.0.0.0/8") || host === "::1") return null;
  const either = (name: string) => environment[name] || environment[name.toLowerCase()] || "";
  const proxy = either(url.protocol === "https:" ? "HTTPS_PROXY" : "HTTP_PROXY");
  if (proxy === "") return null;
  const exceptions = either("NO_PROXY").split(",");
  if (exceptions.some((text) => isExcepted(text.trim().toLowerCase(), host, port))) return null;
  return proxy.includes("://") ? proxy : `http://${proxy}`;
}

function isExcepted(exception: string, host: string, port: string): boolean {
  if (exception === "") return false;
  if (exception === "*") return true;
  if (exception.includes("/")) return isWithin(host, exception);
  const [, name = exception, onlyPort] = /^(.*?):(\d+)$/.exec(exception) ?? [];
  if (isIP(exception) === 0 && onlyPort !== undefined && onlyPort !== port) return false;
  const wanted = isIP(exception) === 0 ? name : exception;
  if (isIP(host) !== 0) return host === wanted;
  const domain = wanted.replace(/^\*?\./, "");
  // With a dot in front only the names below it count.
  return host.endsWith(`.${domain}`) || (domain === wanted && host === domain);
}

/** Whether the address lies in the block; false where one of them is none. */
export function isWithin(address: string, block: string): boolean {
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
