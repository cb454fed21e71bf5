/** Writes HAProxy's configuration. It is valid for HAProxy 2.6 and later. */

import type { ProxySettings } from "../../../wire/http.ts";
import { builtInTargets } from "../model/settings.ts";
import { labelHeadersMax } from "../model/site-parsers.ts";
import { uploadTable } from "./aborted-uploads.ts";
import { asleepIndex } from "./counters.ts";
import { renderHop, renderQuestions } from "./hop.ts";
import * as limits from "./limits.ts";
import type { ProxyPlan } from "./plan.ts";
import { accessTables } from "./rules/access.ts";
import { buildRules } from "./rules/index.ts";
import { renderLoginBackends } from "./rules/login.ts";
import { sleepTables, waitForTask } from "./rules/sleep.ts";
import { loadScript } from "./script.ts";
import {
  backendName,
  chooseSchemeOptions,
  grpcSuffix,
  listBackendSuffixes,
  taskConnections,
  tcpSuffix,
  wakingBackend,
} from "./slots.ts";
import { section } from "./syntax.ts";
import { renderTcpRoutes } from "./tcp-routes.ts";
import type { UserLists } from "./user-lists.ts";

/** All paths are relative to the proxy's working directory. */
export const configFile = "haproxy.cfg";
export const certificateList = "certificates.list";
/** It is presented for a name that has no certificate. */
export const defaultCertificateFile = "default.pem";

export interface ProcessOptions {
  readonly threads: number;
  readonly connectionsMax: number;
  /** The addresses to listen on, such as `0.0.0.0:80`. */
  readonly httpAddresses: readonly string[];
  readonly httpsAddresses: readonly string[];
  /** Distinguishes the abstract sockets of proxies that share a network namespace. */
  readonly relayName: string;
  /** Changes when HAProxy or a library is upgraded, so that a reload runs the new code. */
  readonly programStamp: string;
  readonly routesTcp: boolean;
}

const schemes = ["http", "https"];
/** Mozilla's intermediate ciphers for TLS 1.2. */
const ciphers = ["AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305"]
  .flatMap((cipher) => [`ECDHE-ECDSA-${cipher}`, `ECDHE-RSA-${cipher}`])
  .join(":");

/** `parseEntry` turns these fields into an `AccessLogEntry`. */
const logFormat = `{${[
  ...[
    ["service", "name"],
    ["stack", "stack"],
    ["client", "client"],
    ["host", "host"],
    ["uri", "uri"],
    // The metrics history needs the service's ID, because a name can pass to another service.
    ["id", "counted"],
  ].map(([key, variable]) => `"${key}":"%[var(txn.${variable}),json(utf8s)]"`),
  '"method":"%[capture.req.method,json(utf8s)]","protocol":"%HV"',
  '"status":%ST,"bytes":%B,"ms":%Ta,"state":"%ts","hop":"%[var(txn.hop)]"',
].join(",")}}`;

/** Returns everything that only a reload can change, apart from the number of slots. */
export function renderFixedPart(
  settings: ProxySettings,
  users: UserLists,
  options: ProcessOptions,
): string {
  const bind = (address: string, scheme: string) =>
    `bind ${address} name ${scheme}${address.startsWith("[") ? " v6only" : ""}`;
  const relaySocket = (scheme: string) => `abns@shoal-${scheme}-${options.relayName}`;
  const { routesTcp } = options;
  // A connection that passes the frontend for TCP routes needs six descriptors instead of four.
  const connectionsMax = Math.floor(options.connectionsMax * (routesTcp ? 4 / 6 : 1));
  const certificates = `ssl crt-list ${certificateList}`;
  const httpsBinds = routesTcp
    ? [`${bind(relaySocket("tls"), "https")} accept-proxy`]
    : options.httpsAddresses.map((address) => bind(address, "https"));
  return [
    `# Shoal writes this file for ${options.programStamp}.\n`,
    section("global", [
      `nbthread ${options.threads}`,
      `maxconn ${2 * options.connectionsMax}`,
      "tune.maxaccept 64",
      `hard-stop-after ${limits.oldProcessMsMax}`,
      "log stdout len 8192 format raw local0 info",
      `tune.bufsize ${limits.headerBufferBytes}`,
      "tune.maxrewrite 2048",
      // The hop also counts the headers that the proxy has added.
      `tune.http.maxhdr ${limits.headersMax + 16 + 2 * labelHeadersMax}`,
      // The default of 64 KiB limits an upload to that much per round trip.
      "tune.h2.initial-window-size 262144",
      // A client that does not read would stall all calls on its connection to the task.
      ".if version_atleast(2.8)",
      "tune.h2.be.max-concurrent-streams 1",
      ".endif",
      "ssl-default-bind-options ssl-min-ver TLSv1.2",
      `ssl-default-bind-ciphers ${ciphers}`,
      ...loadScript(relaySocket("questions")),
    ]),
    ...[...users.lists].map(([name, passwords]) =>
      section(
        `userlist ${name}`,
        passwords.map(({ user, hash }) => `user ${user} password '${hash}'`),
      ),
    ),
    section("defaults common", [
      "mode http",
      `timeout connect ${limits.connectTimeoutMs}`,
      `timeout http-request ${limits.requestHeadersMs}`,
      `timeout http-keep-alive ${limits.clientIdleMs}`,
      `timeout client ${limits.clientIdleMs}`,
      `timeout server ${limits.clientIdleMs}`,
      `timeout tunnel ${limits.webSocketIdleMs}`,
      ...errorPages,
    ]),
    section("frontend web from common", [
      ...schemes.map((scheme) => `${bind(relaySocket(scheme), scheme)} accept-proxy proto h2`),
      ...options.httpAddresses.map((address) => bind(address, "http")),
      ...httpsBinds.map((line) => `${line} ${certificates} alpn h2,http/1.1`),
      `maxconn ${connectionsMax}`,
      "log global",
      `log-format '${logFormat}'`,
      "option dontlognull",
      // After a reload, an idle connection serves one more request instead of being closed under it.
      "option idle-close-on-response",
      ...buildRules(settings, users.names),
    ]),
    renderHop(relaySocket("hop"), connectionsMax),
    renderQuestions(relaySocket("questions"), connectionsMax, logFormat),
    table(
      "traffic",
      `string len 416 size 20k expire 1m store gpc(${asleepIndex + 1}),gpt(1),conn_cur,conn_cnt`,
    ),
    table("uploads", uploadTable),
    table("turns", "ip size 20k expire 1d store gpc0"),
    ...Object.entries({ ...accessTables, ...sleepTables }).map(([name, definition]) =>
      table(name, definition),
    ),
    ...schemes.map((scheme) =>
      section(`backend ${scheme}-successor from common`, [
        // The successor applies the route's timeout.
        `timeout server ${limits.oldProcessMsMax}`,
        "http-reuse never",
        `server next ${relaySocket(scheme)} send-proxy-v2 proto h2`,
      ]),
    ),
    ...builtInTargets.map((name) =>
      section(`backend ${name} from common`, [`server shoald unix@${name}.sock`]),
    ),
    renderLoginBackends(),
    section("defaults tasks from common", [
      ...taskConnections,
      "http-reuse always",
      // These versions can keep calls apart only by giving each a new HTTP/2 connection.
      ".if version_before(2.8)",
      "default-server max-reuse 0",
      ".endif",
      "option abortonclose",
      "http-request set-timeout server var(txn.timeout)",
    ]),
    ...["", grpcSuffix].flatMap((suffix) =>
      ["http", "https", "h2c"].map((scheme) =>
        section(
          `backend ${wakingBackend}${scheme === "http" ? "" : `-${scheme}`}${suffix} from tasks`,
          [
            ...waitForTask,
            "http-request set-dst var(txn.wake),field(1,:)",
            "http-request set-dst-port var(txn.wake),field(2,:)",
            // A connection that is kept would let a request pass the hold.
            `server ${wakingBackend} 0.0.0.0:0 pool-max-conn 0 ${chooseSchemeOptions(suffix, scheme)}`,
          ],
        ),
      ),
    ),
    routesTcp
      ? renderTcpRoutes(settings, {
          binds: options.httpsAddresses.map((address) => bind(address, "https")),
          webSocket: relaySocket("tls"),
          endingSocket: relaySocket("tcp"),
          certificates,
          connectionsMax,
        })
      : "",
  ].join("");
}

export function renderWorkerSocket(path: string): string {
  return section("global", [`stats socket ${path} mode 600 level admin`]);
}

export function renderBackends({ slots, servers, distantServers, routesTcp }: ProxyPlan): string {
  const lines = new Map<string, string[]>();
  for (let slot = 0; slot < slots.count; slot++) {
    for (const suffix of listBackendSuffixes(routesTcp)) {
      const sticky = "use-server %[var(txn.task)] if { var(txn.task) -m sub . }";
      lines.set(backendName(slot) + suffix, suffix === tcpSuffix ? [] : [sticky]);
    }
  }
  for (const [key, server] of servers) {
    const [backend = "", name] = key.split("/");
    const weight = distantServers.has(key) ? " weight 0" : "";
    lines.get(backend)?.push(`server ${name} ${server}${weight}`);
  }
  const defaults = (name: string) => (name.endsWith(tcpSuffix) ? "tcp-tasks" : "tasks");
  return [...lines]
    .map(([name, body]) => section(`backend ${name} from ${defaults(name)}`, body))
    .join("");
}

const errorPages = [
  [401, "This site needs a user name and a password."],
  [502, "The service sent no valid response."],
  [503, "The service has no task that accepts requests."],
  [504, "The service did not respond in time."],
].map(
  ([status, text]) => `http-error status ${status} content-type text/plain string "${text}\\n"`,
);

function table(name: string, definition: string): string {
  return section(`backend ${name} from common`, [`stick-table type ${definition}`]);
}
