/**
 * Routes connections by the server name of their TLS handshake. While such a route exists, the frontend
 * `by-name` has the HTTPS port, and passes all other connections on to `web`.
 */
import type { ProxySettings } from "../../../wire/http.ts";
import { statusClasses } from "../model/traffic.ts";
import { asleepIndex } from "./counters.ts";
import * as limits from "./limits.ts";
import { isAllowed } from "./rules/access.ts";
import { listTrustRules } from "./rules/client.ts";
import { trafficKey } from "./rules/counting.ts";
import {
  chooseWake,
  findIgnoredConnection,
  mustStayAsleep,
  trackVisit,
  waitForTask,
} from "./rules/sleep.ts";
import { taskConnections, tcpSuffix, wakingBackend } from "./slots.ts";
import { field, has, is, routeHas, section, siteField, when } from "./syntax.ts";

export interface TcpOptions {
  readonly binds: readonly string[];
  /** The sockets of `web`, and of the frontend that ends TLS for the scheme `tcp`. */
  readonly webSocket: string;
  readonly endingSocket: string;
  readonly certificates: string;
  readonly connectionsMax: number;
}

/** The fields are those of a request's line. */
const logFormat = `{${[
  '"service":"%[var(txn.name),json(utf8s)]","client":"%[var(txn.client)]"',
  '"stack":"%[var(txn.stack),json(utf8s)]"',
  '"host":"%[var(txn.host),json(utf8s)]","uri":"-","method":"-","protocol":"TCP"',
  '"status":0,"bytes":%B,"ms":%Tt,"task":"%s","state":"%ts"',
].join(",")}}`;
/** How long a connection may stay half closed. */
const halfClosedMs = 60_000;

const rule = (action: string, ...conditions: string[]) =>
  when(`tcp-request content ${action}`, ...conditions);
const set = (name: string, expression: string, ...conditions: string[]) =>
  rule(`set-var(txn.${name}) ${expression}`, ...conditions);
const readRoute = set("route", "var(txn.domain),concat(/),map_beg(routes.map)");

export function renderTcpRoutes(settings: ProxySettings, options: TcpOptions): string {
  const frontend = (name: string, lines: readonly string[]) =>
    section(`frontend ${name} from tcp`, [
      `maxconn ${options.connectionsMax}`,
      "log global",
      `log-format '${logFormat}'`,
      `tcp-request inspect-delay ${limits.requestHeadersMs}`,
      ...lines,
    ]);
  const relay = (name: string, socket: string) =>
    section(`backend ${name} from tcp`, [
      // The next frontend applies its own timeouts.
      `timeout tunnel ${2 * limits.oldProcessMsMax}`,
      `server next ${socket} send-proxy-v2`,
    ]);
  return [
    section("defaults tcp", [
      "mode tcp",
      `timeout connect ${limits.connectTimeoutMs}`,
      `timeout client ${limits.requestHeadersMs}`,
      `timeout server ${limits.webSocketIdleMs}`,
      `timeout tunnel ${limits.webSocketIdleMs}`,
      `timeout client-fin ${halfClosedMs}`,
    ]),
    frontend("by-name", [
      ...options.binds,
      ...listTrustRules(settings),
      // This waits for the handshake's first message. `web` answers whatever else arrives.
      rule("set-log-level silent", "!{ req.ssl_hello_type 1 }"),
      ...findRoute("req.ssl_sni"),
      rule("set-log-level silent", `!${is("kind", "passthrough")}`),
      rule("accept", `!${is("kind", "passthrough")}`),
      ...chooseTasks(),
      when("use_backend to-ending", is("kind", "tcp")),
      "default_backend to-web",
    ]),
    relay("to-web", options.webSocket),
    relay("to-ending", options.endingSocket),
    frontend("ending", [
      // PostgreSQL's clients require this protocol name when they begin with TLS.
      `bind ${options.endingSocket} accept-proxy ${options.certificates} alpn postgresql`,
      ...findRoute("ssl_fc_sni"),
      rule("reject", `!${is("kind", "tcp")}`),
      ...chooseTasks(),
    ]),
    section("defaults tcp-tasks from tcp", taskConnections),
    section(`backend ${wakingBackend}${tcpSuffix} from tcp-tasks`, [
      ...waitForTask,
      rule("set-dst var(txn.wake),field(1,:)"),
      rule("set-dst-port var(txn.wake),field(2,:)"),
      `server ${wakingBackend} 0.0.0.0:0`,
    ]),
  ].join("");
}

function findRoute(serverName: string): string[] {
  return [
    set("host", `${serverName},lower,rtrim(.)`),
    set("site", "var(txn.host),map_str(hosts.map)"),
    set("site", "var(txn.host),regsub(^[^.]+,*),map_str(hosts.map)", `!${has("site")}`),
    set("domain", siteField("name")),
    readRoute,
    set("kind", field("kind")),
  ];
}

/** A connection counts as one successful request. */
function chooseTasks(): string[] {
  return [
    set("client", "src"),
    set("name", field("name")),
    set("stack", field("stack")),
    set("counted", field("service")),
    set("prefix", field("path")),
    set("hex", "var(txn.client),hex"),
    set("digits", "var(txn.hex),length"),
    rule("reject", routeHas("allow"), `!${isAllowed("counted")}`),
    // A password, which an earlier release may have stored with this scheme, cannot be asked for.
    rule("reject", `!{ ${field("auth")},strcmp(txn.kind) eq 0 }`),
    findIgnoredConnection(),
    trackVisit("tcp-request content", "counted"),
    readRoute,
    rule("reject", `!{ ${field("service")},strcmp(txn.counted) eq 0 }`),
    set("share", field("share")),
    set("group", "str(s)"),
    set("group", "str(c)", routeHas("canary"), "{ rand(100),sub(txn.share) lt 0 }"),
    rule(`track-sc0 ${trafficKey} table traffic`),
    set("count", `sc_inc_gpc(${asleepIndex},0)`, mustStayAsleep),
    rule("reject", mustStayAsleep),
    set("count", `sc_inc_gpc(${statusClasses.indexOf("2xx")},0)`),
    set("backend", field("stable")),
    set("backend", field("canary"), is("group", "c")),
    ...chooseWake("tcp-request content", "var(txn.client)"),
    set("backend", `str(${wakingBackend})`, has("wake")),
    when(`use_backend %[var(txn.backend),concat(${tcpSuffix})]`, has("backend")),
  ];
}
