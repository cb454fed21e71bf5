/** What the leader and the HTTP proxy of an entry node tell each other. */
import type { PasswordEntry } from "../features/http/model/passwords.ts";
import type { BuiltInTarget, HttpSettings } from "../features/http/model/settings.ts";
import type { TcpScheme } from "../features/http/model/site-parsers.ts";
import type { SiteRules } from "../features/http/model/site-rules.ts";
import type { RouteTraffic } from "../features/http/model/traffic.ts";
import type { SiteLogin } from "../features/login/model/site-login.ts";

export interface ProxySettings
  extends Pick<HttpSettings, "httpPort" | "httpsPort" | "trustedProxies" | "usesProxyProtocol"> {
  /** The thumbprint of the ACME account's key, or null without an account. */
  readonly thumbprint: string | null;
  /** If true, the health path fails, so that load balancers prefer other nodes. */
  readonly isDraining: boolean;
  /** The swarm's shared address, if this node is to hold it. */
  readonly address: { readonly ip: string; readonly isTakeover: boolean } | null;
}

export type RouteTarget =
  | {
      readonly kind: "service";
      readonly serviceId: string;
      readonly port: number;
      /** Absent for a route that carries HTTP. */
      readonly tcp?: TcpScheme;
    }
  | {
      readonly kind: "redirect";
      readonly host: string;
      readonly isHttps: boolean;
      readonly hsts?: string;
    }
  | { readonly kind: "built-in"; readonly name: BuiltInTarget };

export interface ProxyHost {
  readonly name: string;
  /** If true, requests by plain HTTP are redirected. */
  readonly isHttps: boolean;
  /** If true, the proxy answers HTTP challenges instead of passing them on. */
  readonly answersChallenges: boolean;
  /** If true, the name has no open order, so a task that has an answer to a challenge may give it. */
  readonly sharesChallenges?: true;
  /** The owner of the name. Earlier releases do not send it. */
  readonly stack?: string;
  /** The key, followed by the chain. Null while the host has no certificate. */
  readonly pem: string | null;
  readonly routes: readonly ProxyRoute[];
}

export interface ProxyRoute {
  readonly path: string;
  readonly target: RouteTarget;
  /** The other service, while a deployment hands the route over. */
  readonly standby?: RouteTarget;
}

export interface ProxyService {
  readonly id: string;
  readonly name: string;
  /** The ports of all its routes. */
  readonly ports: readonly number[];
  /** The canaries' percentage of the requests. If null, every task gets an equal share. */
  readonly canaryShare: number | null;
  /** The value of the header `X-Canary` that selects the canaries. */
  readonly canaryHeader: string | null;
  /** If true, its routes are not redirected to HTTPS, even if their host has other routes that are. */
  readonly isPlainHttp?: true;
  /** True if the service has the label `shoal.balance=nearest`. */
  readonly prefersNearest?: true;
  /** True if the service has the label `shoal.scale`, so that the node reports its requests. */
  readonly isMeasured?: true;
  readonly isSticky: boolean;
  readonly timeoutMs: number;
  /** It is empty if the service has `login`, so that a proxy that ignores that field admits nobody. */
  readonly allowedSubnets: readonly string[] | null;
  /** Null if no password is required. An empty list admits nobody. */
  readonly passwords: readonly PasswordEntry[] | null;
  /** Absent if the service has none. */
  readonly rules?: SiteRules;
  /** The ID of the service that `rules.forwardAuth` names. Without it, the routes admit no client. */
  readonly authServiceId?: string;
  /** Present if the service has the label `shoal.http.login`. */
  readonly login?: {
    /** Null if nobody can sign in. */
    readonly site: SiteLogin | null;
    /** It replaces the service's field of this name. */
    readonly allowedSubnets: readonly string[] | null;
  };
}

/** The node keeps all of this only in memory. */
export interface HttpAssignment {
  /** If true, the hosts and services that are not listed no longer exist. */
  readonly isComplete: boolean;
  readonly settings: ProxySettings;
  readonly hosts: readonly ProxyHost[];
  readonly services: readonly ProxyService[];
  readonly removedHosts: readonly string[];
  readonly removedServices: readonly string[];
}

/** The responses on one route since the node's last report. */
export interface TrafficSample extends RouteTraffic {
  /** The canaries that may have sent them. It is empty for the other tasks. */
  readonly taskIds: readonly string[];
}

/** An entry node's request for a connection to a manager's dashboard or registry. */
export interface BuiltInRequest {
  readonly name: BuiltInTarget;
  /** If true, a manager that has no leader refuses, so that the node tries the others first. */
  readonly needsLeader: boolean;
}
