/** The value of `shoal.sleep.ignore`. */
import { featureLevels } from "../../../model/feature-level.ts";
import type { LabelParser } from "../../../model/label-parsers.ts";
import { readSubnet } from "../../http/model/label-parsers.ts";
import { explained, parseEach, splitList, Violation } from "../../http/model/list-parser.ts";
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

const parser = explained(
  `up to ${ignoredEntriesMax} IP addresses, subnets, paths other than / or words of the User-Agent (at most ${ignoredAgentsMax}), separated by commas, such as 192.0.2.0/24, /robots.txt, agent:bot`,
  (text): IgnoredClients | Violation => {
    const entries = parseEach(splitList(text), readEntry, ignoredEntriesMax);
    if (entries instanceof Violation) return entries;
    const list = (kind: keyof IgnoredClients) =>
      entries.flatMap(([other, value]) => (other === kind ? value : []));
    const agents = list("agents");
    return agents.length > ignoredAgentsMax
      ? new Violation(`it has ${agents.length} words, and the limit is ${ignoredAgentsMax}`)
      : { subnets: list("subnets"), paths: list("paths"), agents };
  },
);

export const ignoredClients: LabelParser<IgnoredClients> = {
  ...parser,
  valueLevel(text) {
    const { paths, agents } = parser.parse(text) ?? noIgnoredClients;
    return paths.length + agents.length > 0 ? featureLevels.frontDoor : undefined;
  },
};

function readEntry(text: string): readonly [keyof IgnoredClients, string] | Violation {
  if (/^agent:/i.test(text)) {
    const word = agentPattern.exec(text)?.[1]?.toLowerCase();
    return word
      ? ["agents", word]
      : new Violation("the word needs 2 to 32 letters, digits or _./-, and no space");
  }
  if (text.startsWith("/")) {
    const path = pathPattern.exec(text)?.[1];
    return path
      ? ["paths", path]
      : new Violation("the path needs up to 200 letters, digits or _.~@+-/, and cannot be /");
  }
  const subnet = readSubnet(text);
  return subnet instanceof Violation ? subnet : ["subnets", subnet];
}
