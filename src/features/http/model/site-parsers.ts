/** The grammar of the labels that change the requests and responses of a service's routes. */
import { ShoalError } from "../../../lib/errors.ts";
import { boolean, durationMs, type LabelParser } from "../../../model/label-parsers.ts";
import { type LoginRule, parseRules } from "../../login/model/rule.ts";
import { findCorsViolation } from "./cors.ts";
import { objectName, readPath, readPort } from "./label-parsers.ts";
import {
  explained,
  findCharacter,
  listOf,
  parseEach,
  splitList,
  Violation,
} from "./list-parser.ts";

/** An empty value removes the header. */
export interface Header {
  readonly name: string;
  readonly value: string;
}

/** @limit HTTP routes: Headers that one label sets or copies. */
export const labelHeadersMax = 32;
/** These headers describe the framing of a message or one connection, so only the proxy can set them. */
const framingHeaders =
  /^(connection|content-length|expect|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|x-shoal-hop)$/;

export const headers: LabelParser<readonly Header[]> = explained(
  "NAME: VALUE on each line, such as X-Frame-Options: DENY, or NAME: alone to remove a header",
  (text) => {
    const lines = text.split("\n").map((line) => line.trim());
    const entries = lines.filter(Boolean);
    const list = parseEach(entries.length > 0 ? entries : [""], readHeader, labelHeadersMax);
    return list instanceof Violation ? list : (findCorsViolation(list) ?? list);
  },
);

function readHeader(line: string): Header | Violation {
  const at = line.indexOf(":");
  if (at < 0) return new Violation("the colon after the name is missing");
  const name = readHeaderName(line.slice(0, at));
  if (name instanceof Violation) return name;
  // Traefik's labels remove a header with an empty string.
  const value = line
    .slice(at + 1)
    .trim()
    .replace(/^(""|'')$/, "");
  const [, second] = /(?:^| )([A-Z]\w*(?:-\w+)+|Server|x-[\w-]+):(?: |$)/.exec(value) ?? [];
  if (second !== undefined) {
    return new Violation(
      `${second} seems to begin another header, which needs its own line; in YAML, use | instead of >`,
    );
  }
  if (name === "host" && !/^[\w.:-]+$/.test(value)) return new Violation("Host needs a host name");
  return findCharacter("a header's value", value, /[^ -~]/u) ?? { name, value };
}

function readHeaderName(text: string): string | Violation {
  const name = text.toLowerCase();
  if (name === "" || name.length > 128) return new Violation("the name needs 1 to 128 characters");
  if (framingHeaders.test(name)) return new Violation(`only the proxy can set ${text}`);
  return findCharacter("a header's name", text, /[^\w.-]/u) ?? name;
}

const yearSeconds = 365 * 86_400;
const hstsOptions = ["includeSubDomains", "preload"];

/** Returns the value of the header. */
export const hsts: LabelParser<string | false> = explained(
  "true, or a duration, includeSubDomains and preload, separated by commas, such as 730d, includeSubDomains",
  (text) => {
    if (boolean.parse(text) === false) return false;
    const words = parseEach(splitList(text), readHstsWord);
    if (words instanceof Violation) return words;
    const [seconds = yearSeconds, second] = words.filter((word) => typeof word === "number");
    if (second !== undefined) return new Violation("it has two durations");
    const options = hstsOptions.filter((option) => words.includes(option));
    if (options.includes("preload") && (options.length < 2 || seconds < yearSeconds)) {
      return new Violation("preload needs includeSubDomains and at least 365d");
    }
    return [`max-age=${seconds}`, ...options].join("; ");
  },
);

function readHstsWord(text: string): number | string | Violation {
  if (boolean.parse(text) === true) return yearSeconds;
  const ms = /^\d{1,10}$/.test(text) ? 1000 * Number(text) : durationMs.parse(text);
  if (ms !== undefined) return Math.floor(ms / 1000);
  const option = hstsOptions.find((word) => word.toLowerCase() === text.toLowerCase());
  return option ?? new Violation("there is neither a duration nor an option");
}

export const strippedPrefixes: LabelParser<boolean | readonly string[]> = explained(
  "true, or paths that are separated by commas, such as /api",
  (text) => boolean.parse(text) ?? parseEach(splitList(text), readPrefix),
);

/** This entry stands for the preflight requests of CORS, which never have credentials. */
export const preflightEntry = "OPTIONS";
/** @limit HTTP routes: Public paths of a service. */
export const publicPathsMax = 100;

export const publicPaths: LabelParser<readonly string[]> = listOf(
  `paths or ${preflightEntry}, separated by commas, such as /webhooks, /static`,
  (text) => (text === preflightEntry ? text : readPrefix(text)),
  publicPathsMax,
);

function readPrefix(text: string): string | Violation {
  return readPath(text) || new Violation("the path is empty");
}

export const ratePeriods = ["s", "m", "h"] as const;

export interface RateLimit {
  readonly requests: number;
  readonly period: (typeof ratePeriods)[number];
}

export const rateLimit: LabelParser<RateLimit> = {
  expected: "1 to 999999 requests per second, minute or hour, such as 20/s, 600/m or 5000/h",
  parse(text) {
    const [, requests, unit] =
      /^([1-9]\d{0,5})r?\/1?(s|sec|second|m|min|minute|h|hour)$/.exec(text) ?? [];
    const period = ratePeriods.find((letter) => unit?.startsWith(letter));
    return period && { requests: Number(requests), period };
  },
};

export interface ForwardAuth {
  readonly service: string;
  readonly port: number;
  /** The path without a trailing slash, which decides the route that it belongs to. */
  readonly path: string;
  /** The path and the query, as they are requested. */
  readonly uri: string;
  /** The headers to copy from the response to the request, besides the usual ones. */
  readonly headers: readonly string[];
}

export const forwardAuth: LabelParser<ForwardAuth> = explained(
  "SERVICE:PORT/PATH, and the names of further headers to copy after commas, such as sso:4180/oauth2/auth, Authorization",
  (text) => {
    const [address = "", ...names] = splitList(text);
    const [, service = "", portText = "", written = "", query = ""] =
      /^(?:http:\/\/)?([^:/]+):([^/?]+)([^?]*)(.*)$/s.exec(address) ?? [];
    if (!objectName.test(service)) {
      return new Violation("it must begin with the name of a service of the swarm and its port");
    }
    const port = readPort(portText);
    if (port instanceof Violation) return port;
    const path = readPath(written);
    if (path instanceof Violation) return path;
    const headers = parseEach(names, readCopiedName, labelHeadersMax);
    if (headers instanceof Violation) return headers;
    const uri = (written || "/") + query;
    const violation = findCharacter("the query", query, /[^\w.~:/?@!$&'()*+;=%-]/u);
    return violation ?? { service, port, path, uri, headers };
  },
);

function readCopiedName(text: string): string | Violation {
  return text.toLowerCase() === "host"
    ? new Violation("Host cannot be copied")
    : readHeaderName(text);
}

export const loginRules: LabelParser<readonly LoginRule[]> = explained(
  "rules of the form ISSUER:CLAIM=VALUE, separated by semicolons",
  (text) => {
    try {
      return parseRules(text);
    } catch (error) {
      if (!(error instanceof ShoalError)) throw error;
      return new Violation(error.message);
    }
  },
);

/** @limit HTTP routes: Page of `shoal.http.unavailable-page`, in bytes. */
export const pageBytesMax = 8_192;

export const page: LabelParser<string> = explained(
  "the page itself as HTML or JSON, such as <h1>Back soon</h1>",
  (text) => {
    const bytes = Buffer.byteLength(text);
    if (bytes > pageBytesMax) {
      return new Violation(`it has ${bytes} bytes, and the limit is ${pageBytesMax}`);
    }
    // This also removes a byte order mark.
    const content = text.trimStart();
    if (!/^[<{]/.test(content)) return new Violation("it must begin with < or {");
    return findCharacter("the page", content, /[^\P{Cc}\t\r\n]/u) ?? content;
  },
);

const schemeNames = ["http", "https", "h2c", "tcp", "passthrough"] as const;
export type Scheme = (typeof schemeNames)[number];
/** The schemes of routes that carry connections instead of requests. */
export type TcpScheme = "tcp" | "passthrough";
/** One scheme for all ports, or the schemes of the ports that do not use `http`. */
export type Schemes = Scheme | Readonly<Record<number, Scheme>>;

export const schemes: LabelParser<Schemes> = explained<Schemes>(
  `one of ${schemeNames.join(", ")}, or a list such as 8443=https, 9000=h2c`,
  (text) => {
    if (!text.includes("=")) return readSchemeName(text);
    const entries = parseEach(splitList(text), (entry) => {
      const at = entry.indexOf("=");
      const [port, scheme] = [readPort(entry.slice(0, at)), readSchemeName(entry.slice(at + 1))];
      if (port instanceof Violation) return port;
      return scheme instanceof Violation ? scheme : ([port, scheme] as const);
    });
    if (entries instanceof Violation) return entries;
    const byPort = Object.fromEntries(entries);
    return Object.keys(byPort).length < entries.length
      ? new Violation("it lists a port twice")
      : byPort;
  },
);

function readSchemeName(text: string): Scheme | Violation {
  return schemeNames.find((name) => name === text) ?? new Violation("the scheme is unknown");
}

export function asTcpScheme(scheme: Scheme): TcpScheme | null {
  return scheme === "tcp" || scheme === "passthrough" ? scheme : null;
}
