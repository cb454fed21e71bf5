/** The proxies for the daemon's own HTTP requests. An empty string means that the value is not set. */
export interface Proxies {
  readonly httpProxy: string;
  readonly httpsProxy: string;
  /** Comma-separated hosts, domains and CIDR blocks that are reached directly. */
  readonly noProxy: string;
}

export const noProxies: Proxies = { httpProxy: "", httpsProxy: "", noProxy: "" };
