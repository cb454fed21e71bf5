/** The labels of HTTP routes, and of the requests that canaries get. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";
import * as syntax from "./label-parsers.ts";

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
  parser: syntax.allowedSubnets,
  default: null,
  access: "free",
  values: "a list of subnets, such as `192.0.2.0/24`",
  effect: "[Admits only these clients](../operate/https.md#restrict-access) to the routes.",
});

export const httpAuth: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.http.auth",
  parser: syntax.passwordSecret,
  default: null,
  access: "checked",
  values: "the name of a secret, such as `passwords`",
  effect: "[Asks for a password](../operate/https.md#restrict-access) from this htpasswd file.",
});

export const httpRedirect: LabelDefinition<readonly string[] | null> = label({
  ...common,
  key: "shoal.http.redirect",
  parser: syntax.redirectHosts,
  default: null,
  access: "checked",
  values: "a list of host names, such as `www.example.com`",
  effect: "Redirects these names to the host of the first route.",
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
    "Selects [the source of the certificates](../operate/https.md#certificates). It is `auto` unless a service of the name sets it.",
});

export const canaryHeader: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.canary.header",
  parser: syntax.canaryHeaderValue,
  default: null,
  access: "free",
  values: "a word, such as `preview`",
  effect:
    "Sends HTTP requests whose header `X-Canary` has this value [to the canaries](../operate/https.md#updates-and-canaries).",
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
