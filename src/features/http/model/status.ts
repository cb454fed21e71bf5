/** The state of routes and entry nodes, as the API returns it. Times are in RFC 3339 format. */
import type { RollbackTraffic } from "./traffic.ts";

export const httpApiPath = "/shoal/v1/http";

export interface RouteStatus {
  /** The host name, followed by the path prefix. */
  readonly Route: string;
  readonly Host: string;
  readonly URL: string;
  /** These three are empty for Shoal's own routes. */
  readonly ServiceID: string;
  readonly Service: string;
  readonly Stack: string;
  /** The port of the tasks. Null unless the route leads to a service. */
  readonly Port: number | null;
  /** The host name that the route redirects to, or empty. */
  readonly Redirect: string;
  /** `dashboard`, `registry` or empty. */
  readonly BuiltIn: string;
  /** A `closed` route admits no client. The other words stand for their labels. */
  readonly Restrictions: readonly (
    | "allow"
    | "auth"
    | "forward-auth"
    | "login"
    | "rate-limit"
    | "closed"
  )[];
  /** Null unless the route leads to a service. */
  readonly Tasks: { readonly Ready: number; readonly Desired: number } | null;
  /** Where the certificate comes from. It is empty if another stack has the name. */
  readonly TLS: "" | "off" | "internal" | "acme-http" | "acme-dns" | "secret";
  readonly Certificate: CertificateStatus | null;
  /** Null unless a certificate is due. */
  readonly Issuance: IssuanceStatus | null;
  /** Null if the leader did not answer. */
  readonly Traffic: TrafficStatus | null;
  /** Set if the latest revision of the stack is a rollback, and the route has had requests since. */
  readonly SinceRollback?: RollbackTraffic;
  /** The average latencies, if both canaries and other tasks have answered in the last minute. */
  readonly MeanMs?: { readonly Canary: number; readonly Stable: number };
  /** A `waiting` route serves no request. A `degraded` one serves them, but has a problem. */
  readonly State: "serving" | "degraded" | "waiting";
  readonly Problems: readonly RouteProblem[];
}

export interface RouteProblem {
  /** A few words for a table, such as `no ready task`. */
  readonly Summary: string;
  readonly Message: string;
  /** False for what is normal just after a deployment, such as tasks that are starting. */
  readonly NeedsAction: boolean;
}

export interface CertificateStatus {
  readonly Issuer: string;
  readonly Serial: string;
  readonly NotBefore: string;
  readonly NotAfter: string;
  /** The wildcard name whose certificate this is, if it is not the name's own. */
  readonly Wildcard?: string;
}

export interface IssuanceStatus {
  /** True while a user's request for a new certificate is unanswered. */
  readonly Requested: boolean;
  readonly Reason: string;
  readonly Failures: number;
  readonly NextAttempt: string | null;
}

/** The responses of about the last minute, on all entry nodes. */
export interface TrafficStatus {
  readonly Requests: number;
  readonly RequestsPerSecond: number;
  /** The share of responses with a 5xx status, between 0 and 1. */
  readonly ErrorRate: number;
  /** 95% of the responses were at most this slow. Null without responses, and -1 beyond the last bucket. */
  readonly P95Ms: number | null;
}

export interface RouteList {
  readonly Routes: readonly RouteStatus[];
  /** Earlier releases do not send it. */
  readonly Revocations?: readonly RevocationStatus[];
  /** Why the list may be outdated or incomplete, and which revocations are not finished. */
  readonly Warnings: readonly string[];
}

export interface EntryNodeStatus {
  readonly ID: string;
  readonly Hostname: string;
  readonly Addr: string;
  /** `idle` means that the swarm needs no proxy. A `disconnected` node may still serve. */
  readonly State:
    | "serving"
    | "starting"
    | "failed"
    | "disconnected"
    | "down"
    | "unsupported"
    | "idle";
  /** What is wrong, or empty. A node that is serving can have a problem too. */
  readonly Problem: string;
  readonly HoldsAddress: boolean;
}

export interface EntryNodeList {
  readonly Nodes: readonly EntryNodeStatus[];
  readonly Warnings: readonly string[];
}

/** An empty text means that the setting has no value. */
export interface HttpSettingsJson {
  readonly Mode: string;
  readonly Constraints: readonly string[];
  readonly HTTPPort: number;
  readonly HTTPSPort: number;
  readonly TrustedProxies: readonly string[];
  readonly ProxyProtocol: boolean;
  readonly Address: string;
  readonly DashboardHost: string;
  readonly RegistryHost: string;
  readonly ACMEDirectory: string;
  readonly ACMEEmail: string;
  readonly ACMECACert: string;
  readonly ACMEDNSJob: string;
  /** The key ID of the external account binding. Earlier releases do not send it. */
  readonly ACMEEABKeyID?: string;
}

/** An absent field keeps its setting. An empty text and the port 0 restore the default. */
export interface HttpSettingsChange
  extends Partial<Omit<HttpSettingsJson, "Constraints" | "TrustedProxies">> {
  /** It is never returned. */
  readonly ACMEEABHMACKey?: string;
  readonly AddConstraints?: readonly string[];
  readonly RemoveConstraints?: readonly string[];
  readonly AddTrustedProxies?: readonly string[];
  readonly RemoveTrustedProxies?: readonly string[];
}

export interface RenewalRequest {
  readonly Host: string;
  /** The serial number and the failed attempts at the time of the request. */
  readonly Serial: string;
  readonly Failures: number;
}

export interface RevocationRequest extends RenewalRequest {
  /** True if a new certificate is requested. */
  readonly Renews: boolean;
  /** The serial numbers of the certificates that the leader will revoke. */
  readonly Revocations: readonly string[];
  /** Why the current certificate cannot be revoked and what to do, or empty. */
  readonly Obstacle: string;
}

export interface RevocationStatus {
  readonly Host: string;
  readonly Serial: string;
  /** A `waiting` certificate is still served. */
  readonly State: "waiting" | "pending" | "failing" | "revoked" | "expired";
  /** Why the certificate is still valid, or empty. */
  readonly Reason: string;
}
