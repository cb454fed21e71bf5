/** The value of `shoal.sleep.ignore`. */
import { featureLevels } from "../../../model/feature-level.ts";
import type { LabelParser } from "../../../model/label-parsers.ts";
import { parseSubnet } from "../../http/model/label-parsers.ts";
import { ignoredAgentsMax, ignoredEntriesMax } from "./limits.ts";

export interface IgnoredClients {
  /** In their canonical form. */
  readonly subnets: readonly string[];
  /** Each includes the paths below it, and has no final slash. */
  readonly paths: readonly string[];
  /** Parts of the header User-Agent, in lower case. */
  readonly agents: readonly string[];
}

export const noIgnoredClients: IgnoredClients = { subnets: [], paths: [], agents: [] };

/** The path `/` is refused, because no request could wake the service. */
const pathPattern = /^(?=.{2,200}$)((?:\/(?!\.+(?:\/|$))[\w.~@+-]+)+)\/?$/;
const agentPattern = /^agent:([a-z0-9][\w./-]{1,31})$/i;

export const ignoredClients: LabelParser<IgnoredClients> = {
  expected: `up to ${ignoredEntriesMax} IP addresses, subnets, paths other than / or words of the User-Agent (at most ${ignoredAgentsMax}), separated by commas, such as 192.0.2.0/24, /robots.txt, agent:bot`,
  parse: parseEntries,
  valueLevel(text) {
    const { paths, agents } = parseEntries(text) ?? noIgnoredClients;
    return paths.length + agents.length > 0 ? featureLevels.frontDoor : undefined;
  },
};

function parseEntries(text: string): IgnoredClients | undefined {
  // Only spaces are trimmed, so that a line break makes its entry invalid.
  const entries = text.split(",").map((entry) => /^ *([^ ]+) *$/.exec(entry)?.[1] ?? "");
  if (entries.length > ignoredEntriesMax) return undefined;
  const subnets = entries.flatMap((entry) => parseSubnet(entry) ?? []);
  const paths = entries.flatMap((entry) => pathPattern.exec(entry)?.[1] ?? []);
  const agents = entries.flatMap((entry) => agentPattern.exec(entry)?.[1]?.toLowerCase() ?? []);
  const isValid = subnets.length + paths.length + agents.length === entries.length;
  return isValid && agents.length <= ignoredAgentsMax ? { subnets, paths, agents } : undefined;
}
