/** The swarm's HTTP settings, and the keys that its certificates are issued with. */
import type { AuthorityKeys } from "../../../model/cluster.ts";
import type { Stored } from "../../../model/stored.ts";

/** The ID of the only row of the table `http`. */
export const httpStateId = "default";

export const letsEncryptDirectory = "https://acme-v02.api.letsencrypt.org/directory";

/** Returns true for its staging directory too. */
export function isLetsEncrypt(directory: string): boolean {
  return new URL(directory).hostname.endsWith(".api.letsencrypt.org");
}

/** Returns true for the test servers of public certificate authorities, whose roots no client trusts. */
export function isStagingDirectory(directory: string): boolean {
  return /staging|\.test-api\.pki\.goog\/|\.test4\.buypass\.no\//i.test(directory);
}

/** The parts of Shoal that can have a route. */
export const builtInTargets = ["dashboard", "registry"] as const;
export type BuiltInTarget = (typeof builtInTargets)[number];

export interface HttpSettings {
  /** With `auto`, the proxies run while a route exists. */
  readonly mode: "auto" | "on" | "off";
  /** The placement constraints that select the entry nodes. Without any, every node is one. */
  readonly constraints: readonly string[];
  readonly httpPort: number;
  readonly httpsPort: number;
  /** The subnets of load balancers whose `X-Forwarded-For` and `X-Forwarded-Proto` are believed. */
  readonly trustedProxies: readonly string[];
  /** If true, the trusted proxies send a PROXY protocol header instead of those headers. */
  readonly usesProxyProtocol: boolean;
  /** An IPv4 address that one entry node holds at a time. */
  readonly address: string | null;
  /** The host names of the dashboard and the registry. */
  readonly builtInHosts: Readonly<Record<BuiltInTarget, string | null>>;
  readonly acme: AcmeSettings;
}

export interface AcmeSettings {
  readonly directory: string;
  readonly email: string | null;
  /** The certificates that the directory's server is verified with, besides the system's. */
  readonly caPem: string | null;
  /** The job that answers DNS challenges, unless a service names its own. */
  readonly dnsJob: string | null;
  /** It belongs to `directory`, and contains a key that the API must not show. */
  readonly binding?: AccountBinding;
}

/** The credentials of an external account binding (RFC 8555, section 7.3.4). */
export interface AccountBinding {
  readonly keyId: string;
  /** The key in base64url. */
  readonly hmacKey: string;
}

export const defaultHttpSettings: HttpSettings = {
  mode: "auto",
  constraints: [],
  httpPort: 80,
  httpsPort: 443,
  trustedProxies: [],
  usesProxyProtocol: false,
  address: null,
  builtInHosts: { dashboard: null, registry: null },
  acme: { directory: letsEncryptDirectory, email: null, caPem: null, dnsJob: null },
};

export interface AcmeAccount {
  readonly keyPem: string;
  /** The key's JWK thumbprint, with which every proxy answers HTTP challenges. */
  readonly thumbprint: string;
  /** Null until the key has been registered. */
  readonly registration: {
    readonly directory: string;
    readonly email: string | null;
    readonly url: string;
    /** The key ID of the external account binding that was sent. */
    readonly keyId?: string;
    /** Why the server has refused `email`. The account then has no address. */
    readonly emailRefusal?: string;
  } | null;
}

export interface AddressHolder {
  /** The value of `settings.address` for which the node was chosen. */
  readonly ip: string;
  readonly nodeId: string;
  /** True once a node has held the address. A new holder then takes it even if a host answers for it. */
  readonly isTakeover: boolean;
}

/** The row does not exist until something is stored in it. */
export interface HttpState extends Stored {
  readonly settings: HttpSettings;
  readonly account: AcmeAccount | null;
  /** The swarm's own certificate authority for sites. It is independent of the one for nodes. */
  readonly authority: AuthorityKeys | null;
  /** The node that holds `settings.address`. */
  readonly addressHolder: AddressHolder | null;
}
