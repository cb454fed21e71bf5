/**
 * Parses the service flags that have their own syntax, except for mounts and ports. Each parser
 * throws `invalid` with Docker's message.
 */

import { errorMessage, failure } from "../lib/errors.ts";
import { formatIpv4, parseIpv4 } from "../lib/ipv4.ts";
import { formatIpv6, parseIpv6 } from "../lib/ipv6.ts";
import type { DiscreteResourceJson, FileTargetJson } from "../specs/engine-types.ts";
import { familiarReference, parseReference, withDefaultTag } from "../specs/image/reference.ts";
import { splitShellWords } from "../specs/values.ts";
import { cut, parseDuration, parseInteger, splitCsv } from "./go-values.ts";

const ulimitNames =
  "core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack";
/** The options of `docker run --network` that a service's attachment cannot store. */
const containerNetworkOptions = ["ip", "ip6", "mac-address", "link-local-ip", "gw-priority"];

export interface NetworkArgument {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly driverOptions: Readonly<Record<string, string>>;
}

/** Returns whether a port or a network is written as `KEY=VALUE,...`. */
export function isLongSyntax(text: string): boolean {
  return /\w=\w/.test(text);
}

/** Parses `NAME` or `name=NAME,alias=A,driver-opt=K=V`. Docker converts the latter to lower case. */
export function parseNetwork(text: string): NetworkArgument {
  if (!isLongSyntax(text)) return { name: text, aliases: [], driverOptions: {} };
  let name = "";
  const aliases: string[] = [];
  const driverOptions = new Map<string, string>();
  for (const field of splitCsv(text)) {
    const [key, value] = cutAndTrim(field.toLowerCase());
    if (value === null || key === "") throw invalid(`invalid field ${field}`);
    // The name keeps its case, so that a network whose name has capital letters can be selected.
    if (key === "name") name = cutAndTrim(field)[1] ?? "";
    else if (key === "alias") aliases.push(value);
    else if (key === "driver-opt") {
      const [option, setting] = cutAndTrim(value);
      if (setting === null || option === "") {
        throw invalid("invalid key value pair format in driver options");
      }
      driverOptions.set(option, setting);
    } else if (containerNetworkOptions.includes(key)) {
      throw invalid(`${key} applies only to containers, and cannot be set for a service`);
    } else throw invalid(`invalid field key ${key}`);
  }
  if (name === "") throw invalid("network name/id is not specified");
  return { name, aliases, driverOptions: Object.fromEntries(driverOptions) };
}

export type FileKind = "secret" | "config";
export interface FileArgument {
  readonly source: string;
  readonly file: FileTargetJson;
}

/** Parses a secret or a config: `NAME` or `source=NAME,target=PATH,uid=0,gid=0,mode=0444`. */
export function parseFileReference(kind: FileKind, text: string): FileArgument {
  const fields = splitCsv(text);
  const file = { Name: "", UID: "0", GID: "0", Mode: 0o444 };
  const [first = ""] = fields;
  if (fields.length === 1 && !first.includes("=")) {
    return { source: first, file: { ...file, Name: first } };
  }
  let source = "";
  for (const field of fields) {
    const [name, value] = cut(field, "=");
    if (value === null || name === "") {
      throw invalid(`invalid field '${field}' must be a key=value pair`);
    }
    const key = name.toLowerCase();
    if (key === "source" || key === "src") source = value;
    else if (key === "target") file.Name = value;
    else if (key === "uid") file.UID = value;
    else if (key === "gid") file.GID = value;
    else if (key === "mode") file.Mode = parseFileMode(value);
    else throw invalid(`invalid field in ${kind} request: ${name}`);
  }
  if (source === "") throw invalid("source is required");
  return { source, file: { ...file, Name: file.Name || source } };
}

/** Parses a placement preference such as `spread=node.labels.zone`. */
export function parsePreference(text: string): { Spread: { SpreadDescriptor: string } } {
  const [strategy, descriptor] = cut(text, "=");
  if (descriptor === null || strategy === "") {
    throw invalid('placement preference must be of the format "<strategy>=<arg>"');
  }
  if (strategy !== "spread") {
    throw invalid(`unsupported placement preference ${strategy} (only spread is supported)`);
  }
  return { Spread: { SpreadDescriptor: descriptor } };
}

/** Converts `host:ip` or `host=ip` to the /etc/hosts format `ip host`. */
export function toHostsLine(text: string): string {
  const [name, value] = cut(text, text.includes("=") ? "=" : ":");
  if (value === null || name === "" || name.includes(":")) {
    throw invalid(`bad format for add-host: ${JSON.stringify(text)}`);
  }
  const address = value.replace(/^\[(.+)\]$/, "$1");
  if (value !== "host-gateway" && canonicalAddress(address.trim()) === null) {
    throw invalid(`invalid IP address in add-host: ${JSON.stringify(address)}`);
  }
  return `${address} ${name}`;
}

/** Parses `nofile=1024:2048` or `nofile=1024`. */
export function parseUlimit(text: string): { Name: string; Hard: number; Soft: number } {
  const [name, values] = cut(text, "=");
  if (values === null) throw invalid(`invalid ulimit argument: ${text}`);
  if (!ulimitNames.split(" ").includes(name)) throw invalid(`invalid ulimit type: ${name}`);
  const [softText = "", hardText = softText, extra] = values.split(":");
  if (extra !== undefined) {
    throw invalid(
      `too many limit value arguments - ${values}, can only have up to two, \`soft[:hard]\``,
    );
  }
  const parse = (limit: string) =>
    Number(parseInteger(limit, { isSigned: true, bits: 64, base: 10 }));
  const [hard, soft] = [parse(hardText), parse(softText)];
  if (hard !== -1 && (soft === -1 || soft > hard)) {
    const limits = soft === -1 ? `soft: -1 (unlimited), hard: ${hard}` : `${soft} > ${hard}`;
    throw invalid(`ulimit soft limit must be less than or equal to hard limit: ${limits}`);
  }
  return { Name: name, Hard: hard, Soft: soft };
}

export function checkGenericResource(text: string): void {
  if (text.includes("=")) return;
  throw invalid(`invalid generic-resource format \`${text}\` expected \`name=value\``);
}

/** Parses requests such as `gpu=2`. A service can request a number of resources, but not a name. */
export function parseGenericResources(terms: readonly string[]): DiscreteResourceJson[] {
  const invalidTerm = (problem: string): Error =>
    invalid(`invalid generic resource specification: could not parse GenericResource: ${problem}`);
  const valuesByKind = new Map<string, string[]>();
  for (const term of terms) {
    const [kind = "", value, extra] = term.split("=").map((part) => part.trim());
    if (value === undefined || extra !== undefined) {
      throw invalidTerm(`incorrect term ${term}, missing '=' or malformed expression`);
    }
    valuesByKind.set(kind, [...(valuesByKind.get(kind) ?? []), value]);
  }
  return [...valuesByKind].map(([kind, values]) => {
    if (!values.some((value) => /^[+-]?\d+$/.test(value))) {
      throw invalid(
        `invalid generic-resource request \`${kind}=${values[0]}\`, Named Generic Resources is not supported for service create or update`,
      );
    }
    if (values.length > 1) {
      throw invalidTerm(
        `mixed discrete and named resources in expression '${kind}=[${values.join(" ")}]'`,
      );
    }
    const count = Number(values[0]);
    if (count < 0) throw invalidTerm(`cannot ask for negative resource ${kind}`);
    return { DiscreteResourceSpec: { Kind: kind, ...(count === 0 ? {} : { Value: count }) } };
  });
}

/** Returns the canonical form of a name server's address. */
export function parseNameServer(text: string): string {
  const address = canonicalAddress(text.trim());
  if (address === null) throw invalid(`IP address is not correctly formatted: ${text}`);
  return address;
}

/** Returns a search domain without its final dot. A single dot means no search domain. */
export function parseSearchDomain(text: string): string {
  const trimmed = text.trim();
  if (trimmed === ".") return trimmed;
  const domain = trimmed.replace(/\.$/, "");
  const isLabel = (label: string): boolean => /^(?!-)[a-z\d-]*[a-z\d]$/i.test(label);
  if (/[a-z]/i.test(domain) && domain.length < 255 && domain.split(".").every(isLabel)) {
    return domain;
  }
  throw invalid(`${trimmed} is not a valid domain`);
}

export function checkLabel(text: string): void {
  const key = cut(text, "=")[0].replace(/^[ \t]+/, "");
  if (key === "") throw invalid(`invalid label '${text}': empty name`);
  if (/[ \t]/.test(key)) throw invalid(`label '${key}' contains whitespaces`);
}

export function checkVariable(text: string): void {
  if (cut(text, "=")[0] === "") throw invalid(`invalid environment variable: ${text}`);
}

export function checkNonNegativeDuration(text: string): void {
  if (parseDuration(text) < 0) throw invalid("duration cannot be negative");
}

/** Checks the quotes of a command line. The flag's error message already shows the value. */
export function checkCommandLine(text: string): void {
  try {
    splitShellWords(text);
  } catch (error) {
    throw invalid(errorMessage(error).replace(`${JSON.stringify(text)}: `, ""));
  }
}

/**
 * Returns the short form of an image reference, with the default tag. An image ID is unchanged, and
 * so is an invalid reference, which the daemon reports.
 */
export function familiarImage(text: string): string {
  try {
    return familiarReference(withDefaultTag(parseReference(text)));
  } catch {
    return text;
  }
}

/** Formats an IP address as Go does, or returns null if the text is not an address. */
export function canonicalAddress(text: string): string | null {
  if (parseIpv4(text) !== null) return text;
  // The last 32 bits of an IPv6 address may be written as an IPv4 address.
  const start = text.lastIndexOf(":") + 1;
  const tail = parseIpv4(text.slice(start));
  const head = parseIpv6(tail === null ? text : `${text.slice(0, start)}0:0`);
  if (head === null) return null;
  const address = head + BigInt(tail ?? 0);
  const isMappedIpv4 = address >> 32n === 0xffffn;
  return isMappedIpv4 ? formatIpv4(Number(address & 0xffff_ffffn)) : formatIpv6(address);
}

/** Returns the items in the order of their keys. Unlike `localeCompare`, it orders as Go does. */
export function sortedBy<T>(items: readonly T[], key: (item: T) => string): T[] {
  return items.toSorted((a, b) => Number(key(a) > key(b)) - Number(key(a) < key(b)));
}

function parseFileMode(text: string): number {
  try {
    return Number(parseInteger(text, { isSigned: false, bits: 32, base: 0 }));
  } catch (error) {
    throw invalid(`invalid mode specified: ${errorMessage(error)}`);
  }
}

function cutAndTrim(text: string): [key: string, value: string | null] {
  const [key, value] = cut(text, "=");
  return [key.trim(), value?.trim() ?? null];
}

function invalid(reason: string): Error {
  return failure("invalid", reason);
}
