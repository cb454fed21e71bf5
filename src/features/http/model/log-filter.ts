/** The filters of `shoal http logs`. A request must match one value of each filter. */

import { nsPerMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { goDurationNs } from "../../../lib/go-duration.ts";
import { contains, parseCidr, parseIpv4 } from "../../../lib/ipv4.ts";
import { contains6, parseCidr6, parseIpv6 } from "../../../lib/ipv6.ts";
import { generalizePath } from "../../history/model/paths.ts";
import type { AccessLogEntry } from "./proxy.ts";

/** @limit HTTP settings and access logs: Filters of `shoal http logs`, in bytes of JSON. */
export const logFiltersBytesMax = 1_000;

/** The values of each filter, by its name. */
export type LogFilters = Readonly<Record<string, readonly string[]>>;
export type RequestTest = (request: AccessLogEntry) => boolean;

interface FilterKind {
  readonly expected: string;
  /** Returns null if the value is invalid. */
  parse(value: string): RequestTest | null;
}

const kinds: ReadonlyMap<string, FilterKind> = new Map([
  ["client", { expected: "an IP address or a subnet, such as 192.0.2.0/24", parse: parseClient }],
  ["duration", { expected: "the least duration, such as 500ms or 2s", parse: parseDuration }],
  ["path", { expected: "the start of a path, such as /api", parse: parsePath }],
  [
    "status",
    { expected: "a status, a class or a range, such as 404, 5xx or 400-499", parse: parseStatus },
  ],
]);

export const logFilterNames: readonly string[] = [...kinds.keys()];

/** Throws ShoalError("invalid") for an unknown filter or an invalid value. */
export function compileLogFilters(filters: LogFilters): RequestTest {
  if (new TextEncoder().encode(JSON.stringify(filters)).length > logFiltersBytesMax) {
    const reason = `the filters exceed ${logFiltersBytesMax} bytes; use fewer or shorter values`;
    throw failure("invalid", `invalid filter: ${reason}`);
  }
  const groups = Object.entries(filters).map(([name, values]) => {
    const kind = kinds.get(name);
    if (kind === undefined) {
      throw failure("invalid", `invalid filter '${name}': use ${logFilterNames.join(", ")}`);
    }
    return values.map((value) => {
      const test = kind.parse(value);
      if (test !== null) return test;
      throw failure("invalid", `invalid filter '${name}=${value}': expected ${kind.expected}`);
    });
  });
  return (request) =>
    groups.every((tests) => tests.length === 0 || tests.some((test) => test(request)));
}

function parseStatus(value: string): RequestTest | null {
  const range = value.replace(/^(\d)xx$/i, (_, digit) => `${digit}00-${digit}99`);
  const [, first, last = first] = /^([1-5]\d\d)(?:-([1-5]\d\d))?$/.exec(range) ?? [];
  const [low, high] = [Number(first), Number(last)];
  return low <= high ? ({ status }) => status >= low && status <= high : null;
}

function parseDuration(value: string): RequestTest | null {
  const ns = goDurationNs(value);
  return ns === null || ns < 0 ? null : ({ ms }) => ms >= ns / nsPerMs;
}

/** A `*` stands for an ID, as in the output of `shoal http paths`. */
function parsePath(value: string): RequestTest | null {
  if (!value.startsWith("/")) return null;
  const hasId = value.includes("*");
  return ({ uri }) => uri.startsWith(value) || (hasId && generalizePath(uri).startsWith(value));
}

function parseClient(value: string): RequestTest | null {
  const cidr = value.includes("/") ? value : `${value}/${value.includes(":") ? 128 : 32}`;
  const [ipv4, ipv6] = [parseCidr(cidr), parseCidr6(cidr)];
  if (ipv4 !== null) {
    return ({ client }) => {
      const address = parseIpv4(client.replace(/^::ffff:/, ""));
      return address !== null && contains(ipv4.block, address);
    };
  }
  if (ipv6 === null) return null;
  return ({ client }) => {
    const address = parseIpv6(client);
    return address !== null && contains6(ipv6.block, address);
  };
}
