/** The labels of HTTP routes, and of the requests that canaries get. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";
import type { LoginRule } from "../../login/model/rule.ts";
import * as syntax from "./label-parsers.ts";
import { type Redirects, redirects } from "./redirects.ts";
import * as site from "./site-parsers.ts";

const common = {
  targets: ["service"],
  change: "live",
  level: featureLevels.http,
  withOlderManager: "refused",
  nodeLevel: null,
} as const;

export const http: LabelDefinition<readonly syntax.HttpRoute[] | null> = label({
  ...common,
  key: "shoal.http",
  parser: syntax.httpRoutes,
  default: null,
  change: "replaces-task",
  nodeLevel: featureLevels.http,
  access: "checked",
  // A task joins the proxies' network and opens its ports to them. Host names and paths are live.
  taskPart: syntax.listRoutedPorts,
  values: "a list of HOST:PORT or HOST/PATH:PORT, such as `shop.example.com:8000`",
  effect:
    "[Serves the service by HTTPS](../operate/https.md) on every entry node. Only a change of the ports replaces tasks.",
});

export const httpAllow: LabelDefinition<readonly string[] | null> = label({
  ...common,
  key: "shoal.http.allow",
  restricts: "routes",
  parser: syntax.allowedSubnets,
  default: null,
  access: "free",
  values: "a list of subnets, such as `192.0.2.0/24`",
  effect: "[Admits only these clients](../operate/https.md#restrict-access) to the routes.",
});

export const httpAuth: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.http.auth",
  restricts: "routes",
  parser: syntax.passwordSecret,
  default: null,
  access: "checked",
  values: "the name of a secret, such as `passwords`",
  effect: "[Asks for a password](../operate/https.md#restrict-access) from this htpasswd file.",
});

export const httpRedirect: LabelDefinition<Redirects | null> = label({
  ...common,
  key: "shoal.http.redirect",
  parser: redirects,
  default: null,
  access: "checked",
  values: "a list of host names and of PATH -> TARGET, such as `www.example.com`",
  effect:
    "[Redirects](sites.md#redirects) these names to the host of the first route, and these paths to their targets.",
});

export const httpSticky: LabelDefinition<boolean> = label({
  ...common,
  key: "shoal.http.sticky",
  parser: parse.boolean,
  default: "false",
  access: "free",
  values: "`true`, `false`",
  effect: "Keeps each client on one task, with a cookie.",
});

export const httpTimeout: LabelDefinition<number> = label({
  ...common,
  key: "shoal.http.timeout",
  parser: parse.durationBetween("1s", "24h", "10m"),
  default: "5m",
  access: "free",
  values: "a duration from `1s` to `24h`",
  effect: "How long a task may send nothing while a response is due.",
});

export const httpTls: LabelDefinition<syntax.TlsChoice | null> = label({
  ...common,
  key: "shoal.http.tls",
  parser: syntax.tlsChoice,
  default: null,
  access: "checked",
  values: "`auto`, `off`, `internal`, `dns`, dns:JOB, or the name of a secret",
  effect:
    "Selects [the source of the certificates](certificates.md#sources). It is `auto` unless a service of the name sets it.",
});

const siteRule = { ...common, level: featureLevels.frontDoor, access: "free" } as const;

export const httpResponseHeaders: LabelDefinition<readonly site.Header[] | null> = label({
  ...siteRule,
  key: "shoal.http.response-headers",
  parser: site.headers,
  default: null,
  values: "one header on each line, such as `X-Frame-Options: DENY`",
  effect: "[Sets or removes headers](sites.md#headers) of the tasks' responses.",
});

export const httpRequestHeaders: LabelDefinition<readonly site.Header[] | null> = label({
  ...siteRule,
  key: "shoal.http.request-headers",
  parser: site.headers,
  default: null,
  values: "one header on each line, such as `X-Script-Name: /wiki`",
  effect: "[Sets or removes headers](sites.md#headers) of the requests to the tasks.",
});

export const httpHsts: LabelDefinition<string | false | null> = label({
  ...siteRule,
  key: "shoal.http.hsts",
  parser: site.hsts,
  default: null,
  values: "`true`, `false`, or a duration and options, such as `730d, includeSubDomains, preload`",
  effect: "Sends [Strict-Transport-Security](sites.md#headers). `true` means a year.",
});

export const httpStripPrefix: LabelDefinition<boolean | readonly string[]> = label({
  ...siteRule,
  key: "shoal.http.strip-prefix",
  parser: site.strippedPrefixes,
  default: "false",
  values: "`true`, `false`, or a list of paths, such as `/api`",
  effect: "[Removes the route's path](sites.md#paths) from each request.",
});

export const httpPublic: LabelDefinition<readonly string[] | null> = label({
  ...siteRule,
  key: "shoal.http.public",
  parser: site.publicPaths,
  default: null,
  values: "a list of paths and OPTIONS, such as `/webhooks, /static`",
  effect: "[Exempts these paths](sites.md#public-paths) from the routes' restrictions.",
});

export const httpCompress: LabelDefinition<boolean> = label({
  ...siteRule,
  key: "shoal.http.compress",
  parser: parse.boolean,
  default: "false",
  values: "`true`, `false`",
  effect: "[Compresses text responses](sites.md#compression) with gzip.",
});

export const httpRateLimit: LabelDefinition<site.RateLimit | null> = label({
  ...siteRule,
  key: "shoal.http.rate-limit",
  parser: site.rateLimit,
  default: null,
  values: "requests per second, minute or hour, such as `20/s`, `600/m` or `5000/h`",
  effect: "[Limits the requests](sites.md#rate-limits) of each client on each entry node.",
});

export const httpForwardAuth: LabelDefinition<site.ForwardAuth | null> = label({
  ...siteRule,
  key: "shoal.http.forward-auth",
  restricts: "routes",
  parser: site.forwardAuth,
  default: null,
  values: "SERVICE:PORT/PATH and further headers to copy, such as `sso:4180/oauth2/auth`",
  effect: "[Asks this service](sites.md#single-sign-on) whether a request may pass.",
});

export const httpLogin: LabelDefinition<readonly LoginRule[] | null> = label({
  ...siteRule,
  key: "shoal.http.login",
  restricts: "routes",
  level: featureLevels.logins,
  parser: site.loginRules,
  default: null,
  values: "rules that semicolons separate, such as `corp:groups=staff`",
  effect:
    "Admits only people who [sign in](../operate/login.md#protect-a-site) and match one of the rules.",
});

export const httpUnavailablePage: LabelDefinition<string | null> = label({
  ...siteRule,
  key: "shoal.http.unavailable-page",
  parser: site.page,
  default: null,
  values: "HTML or JSON, such as `<h1>Back soon</h1>`",
  effect: "The [response](sites.md#a-page-for-outages) while no task is ready.",
});

export const httpScheme: LabelDefinition<site.Schemes> = label({
  ...siteRule,
  key: "shoal.http.scheme",
  parser: site.schemes,
  default: "http",
  change: "replaces-task",
  values: "`http`, `https`, `h2c`, `tcp`, `passthrough`, or a list of PORT=SCHEME",
  effect: "The [protocol that the tasks speak](sites.md#other-protocols) on their routed ports.",
});

export const canaryHeader: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.canary.header",
  parser: syntax.canaryHeaderValue,
  default: null,
  access: "free",
  values: "a word, such as `preview`",
  effect:
    "Sends HTTP requests whose header `X-Canary` has this value [to the canaries](http.md#canaries).",
});

export const canaryRequests: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.canary.requests",
  parser: parse.integer(0, 1_000_000),
  default: null,
  access: "free",
  values: "a number, such as `500`",
  effect:
    "The [HTTP requests](http.md#canaries) that the canaries must serve before an automatic promotion. Without it, they need 20.",
});
