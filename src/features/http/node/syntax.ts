/** Writes the sections, rules and conditions of HAProxy's configuration. */
import { type RouteField, routeFields, type SiteField, siteFields } from "./map-fields.ts";

export function section(title: string, lines: readonly string[]): string {
  return `${title}\n${lines.map((line) => `  ${line}\n`).join("")}`;
}

export function when(rule: string, ...conditions: string[]): string {
  return conditions.length === 0 ? rule : `${rule} if ${conditions.join(" ")}`;
}

/** The variable keeps its value if the expression has none. */
export function set(name: string, expression: string, ...conditions: string[]): string {
  return when(`http-request set-var(txn.${name}) ${expression}`, ...conditions);
}

export function reply(status: number, text: string, ...conditions: string[]): string {
  const rule = `http-request return status ${status} content-type text/plain string "${text}\\n"`;
  return when(rule, ...conditions);
}

export function has(name: string): string {
  return `{ var(txn.${name}) -m found }`;
}

export function is(name: string, value: string): string {
  return `{ var(txn.${name}) -m str ${value} }`;
}

/** Returns the expression for a field of the entry of routes.map that is in `txn.route`. */
export function field(name: RouteField): string {
  return `var(txn.route),field(${routeFields.indexOf(name) + 1},|)`;
}

/** Returns the expression for a field of the entry of hosts.map that is in `txn.site`. */
export function siteField(name: SiteField): string {
  return `var(txn.site),field(${siteFields.indexOf(name) + 1},|)`;
}

/** Each flag of a site has its own name as its value. */
export function siteHas(name: SiteField): string {
  return `{ ${siteField(name)} -m str ${name} }`;
}

export function routeLacks(name: RouteField): string {
  return `{ ${field(name)} -m str -- - }`;
}

export function routeHas(name: RouteField): string {
  return `!${routeLacks(name)}`;
}

/** Makes one word of an ASCII text that has quotes or other special characters. */
export function escapeWord(text: string): string {
  return text.replace(/[^\w.-]/g, (one) => `\\x${one.charCodeAt(0).toString(16).padStart(2, "0")}`);
}
