/** The promises of the proxy, as rules about what the client, the tasks and the proxy have seen. */
import { posix } from "node:path";
import type { Exchange, Reply } from "./clients.ts";
import { behaviors, type Case, defaultPorts, forged } from "./generate.ts";
import { aliasTarget, user } from "./layout.ts";
import type { Records } from "./shoal.ts";
import { type Arrival, countResponseBytes } from "./tasks.ts";

export interface Observation extends Exchange {
  readonly plan: Case;
  readonly arrivals: readonly Arrival[];
}

export interface Violation {
  readonly rule: string;
  readonly text: string;
}

type Check = Iterable<readonly [rule: string, text: string]>;

const idempotentMethods = ["GET", "HEAD", "OPTIONS", "PUT", "DELETE"];

export function judge(seen: Observation, records: Records): Violation[] {
  return [
    ...checkRepetitions(seen),
    ...checkRecords(seen, records),
    ...checkRestrictions(seen),
    ...checkHeaders(seen),
    ...checkReply(seen),
  ].map(([rule, text]) => ({ rule, text }));
}

export function getLastReply({ replies }: Exchange): Reply {
  return replies.at(-1) ?? { end: "hung", status: null, bytes: 0 };
}

export function describeReply({ status, end }: Reply): string {
  return end === "complete" ? String(status) : `${status ?? "no status"} (${end})`;
}

function* checkRepetitions({ plan, arrivals, replies }: Observation): Check {
  const isIdempotent = idempotentMethods.includes(plan.method);
  if (arrivals.length > (isIdempotent ? 2 : 1)) {
    const rule = isIdempotent ? "at-most-twice" : "at-most-once";
    yield [rule, `the ${plan.method} reached tasks ${arrivals.length} times`];
  }
  const isDenial = ({ end, status }: Reply) =>
    end === "refused" || (status === 425 && plan.response.status !== 425);
  const denied = replies.filter((_, index) => arrivals.some(({ attempt }) => attempt === index));
  if (!isIdempotent && denied.some(isDenial)) {
    yield [
      "denied",
      `the client was told that a ${plan.method} that reached a task was not processed`,
    ];
  }
}

/** Each attempt is a request. One that was refused and reached no task need not be recorded. */
export function* checkRecords(seen: Observation, { lines, counted }: Records): Check {
  const { plan, opening, replies, arrivals } = seen;
  const all = opening === null ? replies : [opening, ...replies];
  const unseen = replies.filter(
    ({ end }, index) => end === "refused" && !arrivals.some(({ attempt }) => attempt === index),
  );
  const [least, most] = [all.length - unseen.length, all.length];
  const shown = lines.map(({ status, state }) => `${status} ${state}`).join(", ");
  if (lines.length < least || lines.length > most) {
    yield ["logged", `${most} requests have ${lines.length} lines in the log (${shown})`];
  } else if (all.some((reply) => isUnlogged(plan, reply, lines))) {
    yield ["logged-status", `the client got ${all.map(describeReply)}, but the log has ${shown}`];
  }
  // A request that is refused for its path has no route. The log names the service of all others.
  const unrouted = lines.filter(
    ({ status, service }) => [400, 404].includes(status) && ["", "-"].includes(service),
  ).length;
  if (counted < least - unrouted || counted > most - unrouted) {
    yield ["counted", `${most - unrouted} requests were counted ${counted} times (log: ${shown})`];
  }
}

function isUnlogged(plan: Case, { end, status }: Reply, lines: Records["lines"]): boolean {
  const expected = plan.client === "grpc" && status === 404 ? 200 : status;
  return end === "complete" && !lines.some((line) => line.status === expected);
}

export function isUndecodable(target: string): boolean {
  return /%(?![0-9a-f]{2})|%00/i.test(target.replace(/\?.*/, ""));
}

/** Returns the paths that servers can read this one as. They differ in the steps and their order. */
function listReadings(target: string): string[] {
  const decode = (text: string) =>
    text.replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
  const merge = (text: string) => text.replace(/\/+/g, "/");
  const resolve = (text: string) => new URL(`http://host${text}`).pathname;
  const path = target.replace(/\?.*/, "");
  return [path, decode(path)]
    .flatMap((text) => [text, merge(text), resolve(text), posix.normalize(text)])
    .concat(decode(resolve(path)));
}

function* checkRestrictions({ plan, arrivals }: Observation): Check {
  if (plan.site !== "guarded" && plan.site !== "partial") return;
  const isAdmitted = { admin: plan.visitor.isMember, staff: plan.password === user.password };
  for (const { pool, path } of arrivals) {
    for (const name of ["admin", "staff"] as const) {
      const isBelow = listReadings(path).some((text) => `${text}/`.startsWith(`/${name}/`));
      if (!isAdmitted[name] && (pool === name || isBelow)) {
        yield ["restriction", `${path} reached ${pool} without the restriction of /${name}`];
      }
    }
  }
}

/** Returns the values that a CGI program finds in the variable of this header. */
export function readFolded({ headers }: Arrival, name: string): string[] {
  return headers.filter(([other]) => fold(other) === fold(name)).map(([, value]) => value);
}

const fold = (name: string) => name.toLowerCase().replace(/[^a-z0-9]/g, "-");

function* checkHeaders({ plan, arrivals }: Observation): Check {
  const [arrival] = arrivals;
  if (arrival === undefined) return;
  const { address, scheme, port } = plan.visitor;
  const expected = [
    ["client", "x-forwarded-for", address],
    ["client", "x-real-ip", address],
    ["scheme", "x-forwarded-proto", scheme],
    ["port", "x-forwarded-port", String(port)],
    ["host", "x-forwarded-host", plan.authority.toLowerCase()],
  ] as const;
  const withoutDefault = (value = "") => value.toLowerCase().replace(/:(80|443)$/, "");
  for (const [rule, name, value] of expected) {
    const actual = arrival.headers.filter(([other]) => other.toLowerCase() === name);
    if (actual.length !== 1 || withoutDefault(actual[0]?.[1]) !== withoutDefault(value)) {
      yield [rule, `the task got ${name}: ${actual.map(([, text]) => text)} instead of ${value}`];
    }
  }
  for (const [name, value] of arrival.headers) {
    const isReserved = /^(x-forwarded-.*|x-real-ip|forwarded|proxy)$/.test(fold(name));
    const isOwn = expected.some(([, own]) => own === name.toLowerCase());
    if ((isReserved || /^x-shoal-hop$/i.test(name)) && (!isOwn || value.includes(forged))) {
      yield ["forged-header", `the task got the client's header ${name}: ${value}`];
    }
  }
}

/** Returns the statuses with which the proxy may answer by itself, and whether it has to. */
function listRefusals({ site, visitor, path, password }: Case): [number[], isDue: boolean] {
  if (site === "alias" || (site === "secure" && visitor.scheme === "http")) return [[308], true];
  if (site !== "guarded" && site !== "partial") return [[], false];
  const readings = listReadings(path);
  const isBelow = (name: string) => (text: string) => `${text}/`.startsWith(`/${name}/`);
  const refusals = [
    [400, isUndecodable(path)],
    [400, readings.some((text) => /\/\.\.?(\/|$)/.test(text))],
    [403, !visitor.isMember && readings.some(isBelow("admin"))],
    [401, password !== user.password && readings.some(isBelow("staff"))],
    [404, site === "partial" && !readings.every(isBelow("admin"))],
  ] as const;
  return [refusals.filter(([, applies]) => applies).map(([status]) => status), false];
}

/** Returns true if the connection can be reset under an upload before the client reads its response. */
export function isCutShort(seen: Observation): boolean {
  const { plan, arrivals } = seen;
  const isUnread = plan.behavior.endsWith("early") || arrivals.length === 0;
  return plan.body.bytes > 0 && isUnread && getLastReply(seen).end !== "complete";
}

function* checkReply(seen: Observation): Check {
  const { plan, arrivals } = seen;
  const reply = getLastReply(seen);
  const got = `the client got ${describeReply(reply)}`;
  if (reply.end === "hung" || seen.opening?.end === "hung") return yield ["hung", got];
  if (seen.opening?.end === "broken") yield ["reply", "the first request of the connection broke"];
  const [refusals, isDue] = listRefusals(plan);
  if (reply.status === 308) return yield* checkRedirect(plan, reply, isDue);
  if (isDue && arrivals.length > 0) return yield ["scheme", `${got} instead of a redirect`];
  if (isCutShort(seen)) return;
  if (arrivals.length === 0 && refusals.includes(reply.status ?? 0)) return;
  if (!isFaithful(seen, reply)) yield ["reply", `${got} with ${reply.bytes} bytes`];
  for (const { method, path, bodyBytes } of arrivals) {
    if (
      method !== plan.method ||
      path !== plan.path ||
      (bodyBytes ?? plan.body.bytes) !== plan.body.bytes
    ) {
      yield ["request", `the task got ${method} ${path} with ${bodyBytes} bytes`];
    }
  }
}

/** Returns whether the client has learned what the task did. */
function isFaithful({ plan, arrivals }: Observation, { end, status, bytes }: Reply): boolean {
  const { behavior, client } = plan;
  // The timeout of a task that stalls can pass before it has read the request.
  if (behavior.startsWith("stall") && status === 504) return true;
  if (arrivals.length === 0 || behavior === "stall") return false;
  if (behaviors.departures.includes(behavior)) return end === "left";
  if (behaviors.brokenBodies.includes(behavior)) return end === "broken" || status === 502;
  if (client === "grpc" && behavior === "early") return status === 404;
  const isAnswered = ["answer", "interim", "early", "too-much"].includes(behavior);
  if (!isAnswered && !(behavior === "flaky" && arrivals.length > 1)) return status === 502;
  const expected = client === "websocket" ? 101 : plan.response.status;
  return end === "complete" && status === expected && bytes === countResponseBytes(plan);
}

function* checkRedirect(plan: Case, { location }: Reply, isDue: boolean): Check {
  const { scheme, port } = plan.visitor;
  if (!isDue)
    return yield ["redirect-loop", `a visitor who uses ${scheme} was sent to ${location}`];
  if (plan.client === "grpc") return;
  // A visitor of another port for plain HTTP has not shown which port leads to HTTPS.
  const ports =
    scheme === "https" ? [port] : port === defaultPorts.http ? [443] : [plan.setup.httpsPort];
  if (scheme === "http" && ![defaultPorts.http, plan.setup.httpPort].includes(port))
    ports.push(443);
  const host = plan.site === "alias" ? aliasTarget : plan.host;
  const expected = ports.map((one) => `https://${host}${one === 443 ? "" : `:${one}`}${plan.path}`);
  if (!expected.includes(location?.replace(":443/", "/") ?? "")) {
    yield ["redirect", `the redirect leads to ${location} instead of ${expected[0]}`];
  }
}
