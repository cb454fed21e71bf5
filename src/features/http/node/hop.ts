/**
 * The hop inside the proxy. The frontend `web` passes each request over a new local connection to the
 * frontend `hop`, which chooses a task.
 *
 * If a task closes its connection without a response, HAProxy does not always answer 502. It resets
 * the request as if no task had seen it, and logs nothing: in older versions unless the request is the
 * first of an HTTP/1 connection, and in newer ones if the connection to the task was reused. The hop's
 * connection is both new and HTTP/1, so one of the two frontends answers in every version.
 *
 * Each frontend also has its own retries. `hop` repeats connections, and `web` repeats a request once.
 */

import type { AccessLogEntry } from "../model/proxy.ts";
import { clientIdleMs, oldProcessMsMax } from "./limits.ts";
import { handoverRoutePrefix } from "./map-fields.ts";
import { countResponses, trackRequest } from "./rules/counting.ts";
import { asleepStatus, chooseWake, mustStayAsleep, trackVisit } from "./rules/sleep.ts";
import { grpcSuffix, wakingBackend } from "./slots.ts";
import { escapeWord, field, has, is, routeHas, section, set, when } from "./syntax.ts";

/** Carries `hopVariables` with the request, and `SERVER|FAILURE|STATUS` with the response. */
export const hopHeader = "x-shoal-hop";
const hopVariables = ["domain", "prefix", "service", "group", "task", "grpc", "ignored"];
/** Stands for a lost response between the frontends, because a task's own 502 must not be repeated. */
const lostStatus = 425;
/** The termination states that the access log shows for the responses of `hop` itself. */
const failureStates = { 502: "SH", 503: "SC", 504: "sH" };

/** The characters of a header's name that CGI, PHP and WSGI servers can read as a hyphen. */
const separators = [..."-_.!#$%&'*+^`|~"];
const reservedPattern = "(^|,)x[^a-z0-9,](forwarded[^a-z0-9,]|real[^a-z0-9,]ip(,|$))";

/** Event streams are missing, because some clients buffer a compressed one. */
const compressedTypes = [
  ..."html plain css csv xml javascript markdown calendar".split(" ").map((name) => `text/${name}`),
  ..."json javascript xml xhtml+xml rss+xml atom+xml ld+json manifest+json problem+json wasm"
    .split(" ")
    .map((name) => `application/${name}`),
  "image/svg+xml",
  "font/ttf",
  "font/otf",
];
const compression = ["compression algo gzip", `compression type ${compressedTypes.join(" ")}`];

/** Returns a rule that must follow the removal of the reserved headers in their usual spelling. */
export function findOtherSpellings(): string {
  return set("misspelled", "bool(1)", `{ req.hdr_names -m reg '${reservedPattern}' }`);
}

/** Returns the last rule of `web` for a request. */
export function enterHop(): string {
  const value = hopVariables.map((name) => `%[var(txn.${name},-)]`).join("|");
  return `http-request set-header ${hopHeader} ${value}`;
}

/** Returns the header's value for a request to the stable tasks of a route that has not passed `web`. */
export function formatHopValue(domain: string, prefix: string, serviceId: string): string {
  return [domain, prefix, serviceId, "s", "-", "-", "-"].join("|");
}

export function chooseHopBackend(): string[] {
  return [
    when("use_backend to-hop-filtered-compressed", has("misspelled"), has("compress")),
    when("use_backend to-hop-filtered", has("misspelled")),
    when("use_backend to-hop-compressed", has("compress")),
    "default_backend to-hop",
  ];
}

/** Returns the first rules of `web` for a response. They set `txn.server`, and `txn.failure` to `-` if a task has answered. */
export function leaveHop(): string[] {
  return [
    `http-response set-var(txn.hop) res.fhdr(${hopHeader})`,
    ...["server", "failure", "status"].map(
      (name, index) => `http-response set-var(txn.${name}) var(txn.hop),field(${index + 1},|)`,
    ),
    `http-response del-header ${hopHeader}`,
    ...[200, lostStatus].map((status) =>
      when(`http-response set-status ${status}`, is("status", String(status))),
    ),
  ];
}

/** Returns the last rules of `web` for a response. Unlike a forwarded response, its own also ends an upload. */
export function answerFailures(): string[] {
  return Object.entries(failureStates).map(([status, state]) =>
    when(`http-response return status ${status} default-errorfiles`, is("failure", state)),
  );
}

/** Completes a line of the access log, in which `web` has described its exchange with `hop`. */
export function applyHopToLog(entry: AccessLogEntry, hop: string): AccessLogEntry {
  const [task = "", failure] = hop.split("|");
  if (failure === undefined) return { ...entry, task: "-" };
  if (failure !== "-") return { ...entry, task, state: failure };
  return { ...entry, task, bytes: Math.max(0, entry.bytes - hopHeader.length - hop.length) };
}

/** The route's timeout applies in `hop`, so `web` waits for it without a limit of its own. */
const unlimited = 2 * oldProcessMsMax;
/**
 * The client's timeout applies in `web`. This longer one ends a request that is blocked in both
 * directions, because `hop` then does not notice that `web` has left.
 */
const webIdleMs = 2 * clientIdleMs;

export function renderHop(socket: string, connectionsMax: number): string {
  const backend = (name: string, rules: readonly string[]) =>
    section(`backend ${name} from common`, [
      `timeout server ${unlimited}`,
      "option http-server-close",
      "http-reuse never",
      "retries 1",
      `retry-on conn-failure empty-response ${lostStatus}`,
      // A task may have acted on a request whose response was lost.
      "http-request disable-l7-retry unless { method GET HEAD OPTIONS }",
      ...rules,
      `server hop ${socket}`,
    ]);
  return [
    backend("to-hop", []),
    backend("to-hop-compressed", compression),
    backend("to-hop-filtered", removeOtherSpellings()),
    backend("to-hop-filtered-compressed", [...removeOtherSpellings(), ...compression]),
    renderListener("hop", socket, connectionsMax),
  ].join("");
}

/**
 * Returns a second `hop`, for the requests of forward authentication. They have not passed `web`, so it
 * counts them for the service that is asked, and logs those that fail.
 */
export function renderQuestions(socket: string, connectionsMax: number, logFormat: string): string {
  return renderListener("questions", socket, connectionsMax, {
    request: [
      "log global",
      `log-format '${logFormat}'`,
      "option dontlog-normal",
      set("start", "date(0,ms)"),
      set("client", "req.hdr_ip(X-Forwarded-For)"),
      set("host", "req.fhdr(host)"),
      set("uri", "pathq"),
      set("name", field("name")),
      set("stack", field("stack")),
      set("counted", "var(txn.service)"),
      trackRequest(),
    ],
    response: [
      "http-after-response set-var(txn.server) srv_name",
      "http-after-response set-var-fmt(txn.hop) %[srv_name]|%[var(txn.failure,-)]|-",
      ...countResponses(),
    ],
  });
}

function renderListener(
  name: string,
  socket: string,
  connectionsMax: number,
  rules: { readonly request?: readonly string[]; readonly response?: readonly string[] } = {},
): string {
  return section(`listen ${name} from common`, [
    `bind ${socket}`,
    `maxconn ${connectionsMax}`,
    `timeout client ${webIdleMs}`,
    // A task learns that its client has left. HAProxy 2.6 needs this here and in the backends.
    "option abortonclose",
    // Keeps `%B` current during a request.
    "option contstats",
    ...chooseBackend(),
    ...(rules.request ?? []),
    "use_backend %[var(txn.backend)]",
    ...describeResponse(rules.response ?? []),
  ]);
}

/**
 * Reads the route again, because its tasks may have changed since `web` did. Without a backend, such as
 * for a route that another service has taken meanwhile without a handover, the answer is 503.
 */
function chooseBackend(): string[] {
  const isSameService = `{ ${field("service")},strcmp(txn.service) eq 0 }`;
  const handedOver = `str(${handoverRoutePrefix}),concat(,txn.service,/),concat(,txn.domain),concat(,txn.prefix,/),map_beg(routes.map)`;
  const isCanary = `${routeHas("canary")} ${is("group", "c")} || { ${field("share")} -m str 100 }`;
  return [
    ...hopVariables.map((name, index) => set(name, `req.fhdr(${hopHeader}),field(${index + 1},|)`)),
    `http-request del-header ${hopHeader}`,
    trackVisit("http-request", "service"),
    set("route", "var(txn.domain),concat(,txn.prefix,/),map_beg(routes.map)"),
    set("route", handedOver, `!${isSameService}`),
    `http-request allow unless ${isSameService}`,
    set("status", `str(${asleepStatus})`, mustStayAsleep),
    when("http-request allow", has("status")),
    set("timeout", field("timeout")),
    set("backend", field("stable")),
    set("backend", field("canary"), isCanary),
    ...chooseWake("http-request", "req.hdr_ip(X-Forwarded-For)"),
    set("backend", `str(${wakingBackend})`, has("wake")),
    set("scheme", field("scheme"), has("wake"), routeHas("scheme")),
    set("backend", "var(txn.backend),concat(-,txn.scheme)", has("scheme")),
    set("backend", `var(txn.backend),concat(${grpcSuffix})`, is("grpc", "1")),
  ];
}

/** Returns the rules with which `hop` tells `web` how a request has ended. `readers` see the true status. */
function describeResponse(readers: readonly string[]): string[] {
  const rule = (action: string, ...conditions: string[]) =>
    when(`http-after-response ${action}`, ...conditions);
  const disguise = (status: number, as: number, ...conditions: string[]) => [
    rule(`set-var(txn.status) str(${status})`, `{ status ${status} }`, ...conditions),
    rule(`set-status ${as}`, is("status", String(status))),
  ];
  return [
    "http-response set-var(txn.failure) str(-)",
    ...Object.entries(failureStates).map(([status, state]) =>
      rule(`set-var(txn.failure) str(${state})`, `!${has("failure")} { status ${status} }`),
    ),
    ...readers,
    ...disguise(lostStatus, 400),
    // A gRPC error can consist of headers alone, to which HTTP/1 would add an empty body.
    ...disguise(200, 204, "{ bc_http_major eq 2 } { res.hdr_cnt(grpc-status) gt 0 }"),
    // Older versions cannot repeat a request after an interim response, such as 103.
    rule("set-var-fmt(txn.sent) %B", is("failure", failureStates[502])),
    rule(`set-status ${lostStatus}`, is("sent", "0")),
    rule(`set-header ${hopHeader} %[srv_name]|%[var(txn.failure,-)]|%[var(txn.status,-)]`),
  ];
}

/** HAProxy cannot remove headers by a pattern. Only a request that has such a name pays for these rules. */
function removeOtherSpellings(): string[] {
  return separators
    .flatMap((first) => separators.map((second) => [first, second]))
    .filter(([first, second]) => first !== "-" || second !== "-")
    .flatMap(([first, second]) => [
      `http-request del-header ${escapeWord(`x${first}forwarded${second}`)} -m beg`,
      `http-request del-header ${escapeWord(`x${first}real${second}ip`)}`,
    ]);
}
