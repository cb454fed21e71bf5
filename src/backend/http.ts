/** The backend for HTTP routes, their certificates and the entry nodes. */
import type { AuditNotes } from "../features/access/model/audit.ts";
import type { AccessLogQuery, AccessLogRecord } from "../features/http/model/access-log.ts";
import type {
  EntryNodeList,
  HttpSettingsChange,
  HttpSettingsJson,
  RenewalRequest,
  RouteList,
} from "../features/http/model/status.ts";
import type { RecentTraffic } from "../features/http/model/traffic.ts";

export interface HttpBackend {
  settings(): Promise<HttpSettingsJson>;
  /** Returns warnings. A dry run only validates the change. */
  updateSettings(change: HttpSettingsChange, isDryRun: boolean): Promise<readonly string[]>;
  /** Returns the certificate of the swarm's authority for sites, or an empty string. */
  authority(): Promise<string>;
  /** Lists the routes that the caller may see. It also answers while the swarm has no leader. */
  routes(): Promise<RouteList>;
  nodes(): Promise<EntryNodeList>;
  /** Returns what the proxies have reported. Only the leader has it. */
  traffic(): Promise<RecentTraffic>;
  /** Resolves once the request is accepted. Without a service, it reads all that the caller may see. */
  logs(
    service: string | null,
    query: AccessLogQuery,
    signal: AbortSignal,
    audit?: AuditNotes,
  ): Promise<AsyncIterable<AccessLogRecord>>;
  /**
   * Requests new certificates. Null means all names of the caller that can be renewed.
   * With `revokes`, the old ones are then revoked, and the results are `RevocationRequest`s.
   */
  renew(hosts: readonly string[] | null, revokes: boolean): Promise<readonly RenewalRequest[]>;
}
