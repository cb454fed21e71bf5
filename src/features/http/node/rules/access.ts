/** Applies the restrictions of a route: subnets, rate limits, logins, passwords and forward authentication. */
import { ratePeriods } from "../../model/site-parsers.ts";
import { passwordCacheMs, ratedClientsMax, wrongPasswordsMax } from "../limits.ts";
import { runScript } from "../script.ts";
import { field, has, is, reply, routeHas, set, when } from "../syntax.ts";
import { checkLogin, divertAnonymous } from "./login.ts";

/** An IPv6 client has a whole /64. */
const clientKey = "var(txn.client),ipmask(32,64)";
const isOpen = `!${has("answer")}`;
const isPreflight = "{ method OPTIONS } { req.hdr(Access-Control-Request-Method) -m found }";
const isPrivate = `!${has("public")}`;

export const accessTables: Readonly<Record<string, string>> = {
  passwords: `binary len 32 size 20k expire ${passwordCacheMs} store gpt0`,
  failures: "ipv6 size 100k expire 1m store gpc0,gpc0_rate(1m)",
  ...Object.fromEntries(
    ratePeriods.map((period) => [
      `rates-${period}`,
      `string len 64 size ${ratedClientsMax} expire 2${period} store gpc0_rate(1${period})`,
    ]),
  ),
};

/** `redirects` precede the logins and passwords, so that none is sent over plain HTTP. */
export function admitClient(
  userLists: ReadonlyMap<string, string>,
  redirects: readonly string[],
): string[] {
  return [
    ...findPublicPath(),
    set("allow", "var(txn.service)", routeHas("allow"), isPrivate),
    ...checkSubnets("allow"),
    // The proxy must not ask a service on behalf of a client that the service refuses.
    set("gateallow", field("gateAllow"), has("rules"), routeHas("gateAllow"), isPrivate),
    ...checkSubnets("gateallow"),
    ...redirects,
    ...limitRate(),
    ...runScript(
      "request",
      "redirect",
      has("rules"),
      isOpen,
      routeHas("moves"),
      `!${has("challenge")}`,
    ),
    set("origin", "req.fhdr(origin)", has("rules")),
    ...runScript(
      "request",
      "answer_preflight",
      has("origin"),
      isOpen,
      routeHas("preflight"),
      isPreflight,
    ),
    ...checkLogin(isOpen, isPrivate),
    ...checkPassword(userLists),
    set("gate", "bool(1)", has("rules"), isOpen, isPrivate, routeHas("gate")),
    // Only the script's success removes this answer.
    set("answer", "str(undecided)", has("gate")),
    ...runScript("request", "authenticate", has("gate")),
  ];
}

function findPublicPath(): string[] {
  const isListed = (suffix: string) =>
    `${has("rules")} ${routeHas("public")} { var(txn.service),concat(${suffix}),map_beg(clients.map) -m found }`;
  return [
    // Some tasks resolve these characters to a path outside the public one.
    set(
      "public",
      "bool(1)",
      isListed("/public,txn.path,/"),
      String.raw`!{ var(txn.path) -m reg '[;%\\]|[.][.]' }`,
    ),
    set("public", "bool(1)", isListed("/preflight"), isPreflight),
  ];
}

/** The variable has the ID of the service whose subnets apply. */
function checkSubnets(variable: string): string[] {
  return [
    set("hex", "var(txn.client),hex", has(variable)),
    set("digits", "var(txn.hex),length", has(variable)),
    set("answer", "str(forbidden)", has(variable), `!${isAllowed(variable)}`),
  ];
}

/** Needs `txn.hex` and `txn.digits`, which describe the client's address. */
export function isAllowed(variable: string): string {
  return `{ var(txn.${variable}),concat(/,txn.digits,/),concat(,txn.hex),map_beg(clients.map) -m found }`;
}

/** Refused requests are not counted, so a client that sends too many still gets its share. */
function limitRate(): string[] {
  return [
    set("rate", field("rate"), has("rules"), isOpen, routeHas("rate")),
    set("period", field("period"), has("rate")),
    ...ratePeriods.map((period) =>
      when(
        `http-request track-sc2 ${clientKey},concat(/,txn.service) table rates-${period}`,
        is("period", period),
      ),
    ),
    set("answer", "str(throttled)", has("rate"), "{ sc_gpc0_rate(2),sub(txn.rate) ge 0 }"),
    when("http-request sc-inc-gpc0(2)", has("rate"), isOpen),
  ];
}

function checkPassword(userLists: ReadonlyMap<string, string>): string[] {
  const isChecked = `${has("credentials")} !${has("admitted")} ${isOpen}`;
  return [
    set(
      "asks",
      field("auth"),
      `!{ ${field("auth")} -m str -- - forward }`,
      isOpen,
      isPrivate,
      `!${has("email")}`,
    ),
    // The users arrive with a reload. Until then, a correct password must not count as a wrong one.
    ...[...userLists.keys()].map((id) => `acl has-users var(txn.service) -m str ${id}`),
    set(
      "answer",
      "str(loading)",
      is("asks", "auth"),
      ...(userLists.size > 0 ? ["!has-users"] : []),
    ),
    set(
      "credentials",
      "req.fhdr(authorization),concat(/,txn.service),sha2(256)",
      has("asks"),
      isOpen,
    ),
    set(
      "admitted",
      "bool(1)",
      has("credentials"),
      "{ var(txn.credentials),table_gpt0(passwords) eq 1 }",
    ),
    set(
      "answer",
      "str(limited)",
      isChecked,
      `{ ${clientKey},table_gpc0_rate(failures) ge ${wrongPasswordsMax} }`,
    ),
    set("checked", "var(txn.service)", isChecked),
    ...[...userLists].map(([id, list]) =>
      set("admitted", "bool(1)", is("checked", id), `{ http_auth(${list}) }`),
    ),
    when(
      "http-request track-sc1 var(txn.credentials) table passwords",
      has("checked"),
      has("admitted"),
    ),
    when("http-request sc-set-gpt0(1) 1", has("checked"), has("admitted")),
    when(`http-request track-sc1 ${clientKey} table failures`, isChecked),
    when("http-request sc-inc-gpc0(1)", isChecked),
    set("answer", "str(unauthorized)", has("asks"), `!${has("admitted")}`, isOpen),
  ];
}

/** Ends every request that still has `txn.answer`. */
export function refuseClient(): string[] {
  const later = (status: number, text: string, seconds: number, ...conditions: string[]) =>
    when(`${reply(status, text)} hdr Retry-After ${seconds}`, ...conditions);
  return [
    divertAnonymous(),
    reply(403, "This address may not use this site.", is("answer", "forbidden")),
    reply(421, "This name needs a connection of its own.", is("answer", "misdirected")),
    reply(429, "Too many wrong passwords. Try again in a minute.", is("answer", "limited")),
    later(429, "Too many requests.", 1, is("answer", "throttled"), is("period", "s")),
    later(429, "Too many requests.", 60, is("answer", "throttled")),
    later(503, "The passwords of this site are not loaded yet.", 5, is("answer", "loading")),
    when("http-request auth realm Restricted", is("answer", "unauthorized")),
    later(503, "The service that decides who may use this site did not answer.", 5, has("answer")),
  ];
}
