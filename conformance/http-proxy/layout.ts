/** The sites, tasks and addresses that all proxies under test have in common. */

/** A lane runs one case at a time and has its own tasks, so that cases cannot disturb each other. */
export const laneCount = 16;
/** The timeout of the tasks that stall. No other task has a timeout that a busy machine can reach. */
export const stallMs = 100;
export const patientMs = 120_000;

export interface Setup {
  readonly name: "direct" | "headers" | "protocol";
  readonly trustedProxies: readonly string[];
  readonly usesProxyProtocol: boolean;
  /** The ports in the settings. The listeners have free ports, as behind a router. */
  readonly httpPort: number;
  readonly httpsPort: number;
}

/** The first three bytes of the addresses of trusted proxies, and the first two of visitors. */
export const networks = { trusted: "127.64.0", stranger: "127.65", member: "127.66" } as const;
export const memberSubnets: readonly string[] = [`${networks.member}.0.0/16`, "2001:db8:66::/48"];
const trustedProxies = [`${networks.trusted}.0/24`];

export const setups: readonly Setup[] = [
  {
    name: "direct",
    trustedProxies: [],
    usesProxyProtocol: false,
    httpPort: 8080,
    httpsPort: 8443,
  },
  { name: "headers", trustedProxies, usesProxyProtocol: false, httpPort: 80, httpsPort: 443 },
  { name: "protocol", trustedProxies, usesProxyProtocol: true, httpPort: 8080, httpsPort: 8443 },
];

/**
 * `open` serves both schemes, `secure` redirects to HTTPS, and `alias` redirects to `aliasTarget`.
 * `guarded` also has the routes `/admin` for `memberSubnets` and `/staff` with a password.
 * `partial` has only `/admin`.
 */
export type Site = "open" | "secure" | "alias" | "guarded" | "partial";
export const aliasTarget = "canonical.test";
export const bystanderHost = "bystander.test";
export const user = { name: "ann", password: "correct" } as const;

/** The tasks of one service. */
export interface Pool {
  readonly name: string;
  readonly replicas: number;
  readonly isGrpc: boolean;
  readonly timeoutMs: number;
}

const pool = (name: string, replicas = 1): Pool => ({
  name,
  replicas,
  isGrpc: name.includes("rpc"),
  timeoutMs: name.startsWith("slow") ? stallMs : patientMs,
});

export const pools: readonly Pool[] = [
  ...Array.from({ length: laneCount }, (_, lane) => [
    pool(`one${lane}`),
    pool(`many${lane}`, 4),
    pool(`rpc${lane}`, 1 + (lane % 2)),
  ]).flat(),
  ...["admin", "staff", "bystander"].map((name) => pool(name)),
  pool("slow", 3),
  pool("slowrpc"),
];

/** A proxy that listens on 127.0.0.1. */
export interface Target {
  readonly name: string;
  readonly httpPort: number;
  readonly httpsPort: number;
}
