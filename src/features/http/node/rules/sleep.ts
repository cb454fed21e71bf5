/**
 * Tells the clients that keep a service awake from those that it ignores. The table `visits` tracks the
 * former, and the table `visitors` has the addresses of those that wait for a task.
 *
 * A visit is tracked before its route is read, and the daemon changes the route before it reads the
 * table. So the daemon either sees a visit and cancels the sleep, or the visit wakes the service.
 */
import { proxyAttempts, routeWaitMsMax } from "../../../sleep/model/limits.ts";
import { computeProxyHoldMs } from "../../../sleep/model/route-wait.ts";
import { connectTimeoutMs, ignoredAgentBytesMax } from "../limits.ts";
import { wakingBackend } from "../slots.ts";
import { field, has, is, routeHas, set, when } from "../syntax.ts";

type RuleSet = "http-request" | "tcp-request content";

export const sleepTables: Readonly<Record<string, string>> = {
  visits: "string len 80 size 20k expire 1m store conn_cur,conn_cnt",
  visitors: "string len 128 size 20k expire 1m store conn_cur",
};

/** How a backend waits for a task. The node resets each attempt before its timeout. */
export const waitForTask: readonly string[] = [
  `timeout connect ${computeProxyHoldMs(routeWaitMsMax) + connectTimeoutMs}`,
  `retries ${proxyAttempts.count - 1}`,
];

const isIgnored = is("ignored", "1");
/** Needs `txn.hex` and `txn.digits`, which describe the client's address. */
const isIgnoredAddress = isListed("/ignore/,txn.digits,/),concat(,txn.hex");

function isListed(suffix: string): string {
  return `{ ${field("service")},concat(${suffix}),map_beg(clients.map) -m found }`;
}

/** Returns the rules of `web` that set `txn.ignored`. */
export function findIgnoredRequest(): string[] {
  const ignores = has("ignores");
  return [
    set("ignores", "bool(1)", routeHas("ignores")),
    set("hex", "var(txn.client),hex", ignores),
    set("digits", "var(txn.hex),length", ignores),
    set("ignored", "str(1)", ignores, isIgnoredAddress),
    set("ignored", "str(1)", ignores, isListed("/ignore-path,txn.path,/")),
    set(
      "agent",
      `req.fhdr(user-agent),bytes(0,${ignoredAgentBytesMax}),lower`,
      ignores,
      routeHas("agents"),
    ),
    // The text is `WORD,WORD;AGENT`.
    set(
      "ignored",
      "str(1)",
      has("agent"),
      String.raw`{ ${field("agents")},concat(;,txn.agent) -m reg '^(?:[^,;]+,)*(?<word>[^,;]+)(?:,[^;]*)?;.*\k<word>' }`,
    ),
  ];
}

/** Returns the rule that sets `txn.ignored` for a connection of a TCP route. */
export function findIgnoredConnection(): string {
  return when("tcp-request content set-var(txn.ignored) str(1)", isIgnoredAddress);
}

/** Must precede the last reading of the route. It covers every service, because any may get the labels. */
export function trackVisit(rules: RuleSet, serviceVariable: string): string {
  const key = `str(s),concat(,txn.${serviceVariable},/)`;
  return when(`${rules} track-sc1 ${key} table visits`, `!${isIgnored}`);
}

/** True for an ignored client of a service that sleeps. */
export const mustStayAsleep: string = `${isIgnored} { ${field("sleep")} -m str asleep }`;

/** Sets `txn.wake` if the client must wait for a task. `client` is the expression for its address. */
export function chooseWake(rules: RuleSet, client: string): string[] {
  const isServed = `${isIgnored} { ${field("sleep")} -m str closing }`;
  return [
    when(`${rules} set-var(txn.wake) ${field("wake")}`, routeHas("wake")),
    when(`${rules} unset-var(txn.wake)`, isServed),
    when(`${rules} set-var(txn.visitor) ${client}`, has("wake")),
    when(
      `${rules} track-sc2 ${field("service")},concat(/,txn.visitor) table visitors`,
      has("visitor"),
    ),
  ];
}

/** The value of `txn.status` with which `hop` tells `web` that it has let a service sleep. */
export const asleepStatus = "asleep";

export function answerAsleep(): string {
  const text = "The service is asleep, and this request does not wake it.";
  return answerLater(text, 300, is("status", asleepStatus));
}

export function answerStarting(): string {
  const text = "The service is starting. Try again shortly.";
  return answerLater(text, 10, is("failure", "SC"), is("server", wakingBackend));
}

function answerLater(text: string, seconds: number, ...conditions: string[]): string {
  const rule = `http-response return status 503 content-type text/plain string "${text}\\n"`;
  return when(`${rule} hdr Retry-After ${seconds} hdr Cache-Control no-store`, ...conditions);
}
