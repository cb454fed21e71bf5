/** What the suites for labels share: a task that describes each request, and rules from labels. */
import * as http from "node:http";
import { validateLabelValues } from "../../../../model/labels.ts";
import type { ProxyService } from "../../../../wire/http.ts";
import { readSiteRules } from "../../model/site-rules.ts";
import type { Reply } from "./loopback-proxy.ts";

export interface Echo {
  readonly url: string;
  readonly headers: http.IncomingHttpHeaders;
}

/** The response has `headers`, and describes the request in JSON. */
export function echo(headers: http.OutgoingHttpHeaders = {}): http.RequestListener {
  return (request, response) => {
    response.writeHead(200, { "content-type": "application/json", ...headers });
    response.end(JSON.stringify({ url: request.url, headers: request.headers }));
  };
}

export function createEchoServer(headers: http.OutgoingHttpHeaders = {}): http.Server {
  return http.createServer({ maxHeaderSize: 65_536 }, echo(headers));
}

export function readEcho({ status, body }: Reply): Echo {
  if (status !== 200) throw new Error(`the status is ${status}: ${body}`);
  return JSON.parse(body) as Echo;
}

/** The keys lack `shoal.http.`. */
export function withRules(values: Readonly<Record<string, string>>): Pick<ProxyService, "rules"> {
  const labels = Object.fromEntries(
    Object.entries(values).map(([key, text]) => [`shoal.http.${key}`, text]),
  );
  validateLabelValues("service", labels);
  return { rules: readSiteRules(labels) ?? {} };
}
