/** The grammar of the label `shoal.allow-from`. */
import type { LabelParser } from "../../../model/label-parsers.ts";
import type { PublishedPort } from "../../../model/port.ts";

export interface PolicyPort {
  readonly protocol: PublishedPort["protocol"];
  readonly port: number;
}
/** One entry of the label. */
export interface AllowRule {
  /** A service name, or `STACK_*`. */
  readonly source: string;
  /** Null allows every protocol and port. */
  readonly port: PolicyPort | null;
}

/** @limit Services and the swarm: Entries of `shoal.allow-from`. */
export const allowRulesMax = 2_000;
const sourcePattern = /^[a-zA-Z0-9][\w-]{0,62}(_\*)?$/;

/** An empty value is valid, and allows no other service. */
export const allowFromRules: LabelParser<readonly AllowRule[]> = {
  expected: `up to ${allowRulesMax} comma-separated entries of the form SERVICE or STACK_*, each with an optional :PORT or :PORT/udp, such as edge_traefik:8000,shop_*`,
  parse(value) {
    if (value.trim() === "") return [];
    const entries = value.split(",", allowRulesMax + 1);
    if (entries.length > allowRulesMax) return undefined;
    const rules = entries.map((entry) => parseRule(entry.trim()));
    return rules.every((rule) => rule !== undefined) ? rules : undefined;
  },
};

function parseRule(text: string): AllowRule | undefined {
  const [source = "", portText, extra] = text.split(":", 3);
  if (!sourcePattern.test(source) || extra !== undefined) return undefined;
  const port = portText === undefined ? null : parsePolicyPort(portText);
  return port === undefined ? undefined : { source, port };
}

/** Parses `PORT`, `PORT/tcp` or `PORT/udp`. Returns undefined for any other text. */
export function parsePolicyPort(text: string): PolicyPort | undefined {
  const match = /^(\d{1,5})(?:\/(tcp|udp))?$/.exec(text);
  const port = Number(match?.[1]);
  if (!(port >= 1 && port <= 65_535)) return undefined;
  return { protocol: match?.[2] === "udp" ? "udp" : "tcp", port };
}

export function formatPolicyPort({ port, protocol }: PolicyPort): string {
  return `${port}/${protocol}`;
}
