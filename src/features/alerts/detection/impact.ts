/**
 * Adds to each trouble the services that are down because of it. The trouble of a node also names
 * those that it stands for, and becomes as severe as they are.
 */
import { command, say, toAdvice } from "../../../lib/advice.ts";
import type { Steps } from "../../../lib/steps.ts";
import { listedServicesMax } from "../model/limits.ts";
import { alertRules, type RuleName } from "../model/rules.ts";
import type { DownService } from "../model/status.ts";
import { limitDown } from "./down-services.ts";
import {
  describeTrouble,
  type Findings,
  type Obstacle,
  type Outage,
  type Trouble,
} from "./trouble.ts";

const namedSubjectsMax = 5;

export function* addImpact({ troubles, outages }: Findings): Steps {
  const explained = yield* groupBy(troubles, ({ origin }) => (origin ? [origin.nodeName] : []));
  const caused = yield* groupBy<Outage>(outages, ({ obstacles }) => obstacles);
  const escalated = new Set<string>();
  for (const [index, trouble] of [...troubles].entries()) {
    yield;
    const obstacle = toObstacle(trouble);
    if (obstacle === null) continue;
    const { rule, subject } = trouble;
    const down = limitDown(caused.get(obstacle)?.map(({ service }) => service) ?? []);
    if (!nodeRules.includes(rule)) {
      troubles[index] = { ...trouble, down };
      continue;
    }
    const effects = explained.get(subject.name) ?? [];
    const describe = () => describeOutage(trouble, effects, down);
    if (rule !== "SwarmNodeDown") {
      troubles[index] = { ...trouble, down, describe };
    } else if (down.length > 0 || effects.some(isCritical)) {
      troubles.push({ ...trouble, rule: "SwarmNodeOutage", down, describe });
      escalated.add(subject.name);
    }
  }
  for (const [index, trouble] of troubles.entries()) {
    const { origin } = trouble;
    if (origin === undefined || !escalated.has(origin.nodeName)) continue;
    troubles[index] = { ...trouble, origin: { ...origin, severity: "critical" } };
    yield;
  }
}

/** The rules that stand for the alerts of a node's services. */
const nodeRules: readonly RuleName[] = ["SwarmNodeDown", "SwarmManagerLost", "SwarmNodeBlocked"];

/** Returns null for a trouble that keeps no service down, such as a failed backup. */
function toObstacle({ rule, subject: { kind, id } }: Trouble): Obstacle | null {
  if (kind === "service" || kind === "host") return `${kind}/${id}`;
  if (kind === "stack") return `service/${id}`;
  if (nodeRules.includes(rule) || rule === "SwarmMaintenanceStopped") return `node/${id}`;
  if (rule === "VolumeLost" || rule === "VolumeMoveStuck") return `volume/${id}`;
  return rule === "HttpProxyNotServing" ? `proxy/${id}` : null;
}

const isCritical = ({ rule }: Trouble) => alertRules[rule].severity === "critical";

function* groupBy<T>(
  items: readonly T[],
  listKeys: (item: T) => Iterable<string>,
): Steps<ReadonlyMap<string, readonly T[]>> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    for (const key of listKeys(item)) {
      const group = groups.get(key) ?? [];
      groups.set(key, group);
      group.push(item);
    }
    yield;
  }
  return groups;
}

function describeOutage(node: Trouble, effects: readonly Trouble[], down: readonly DownService[]) {
  const text = describeTrouble(node);
  const advice = { ...toAdvice(text.advice), ...text.meaning };
  const listServices = (list: readonly Trouble[]) => [
    ...new Set([
      ...down.map(({ Service }) => Service),
      ...list.flatMap(({ subject }) => (subject.kind === "service" ? subject.name : [])),
    ]),
  ];
  const all = new Set([...listServices(effects), ...text.services]);
  const services = [...all].slice(0, listedServicesMax).sort();
  const critical = effects.filter(isCritical);
  const interrupted = listServices(critical);
  const volumes = critical.flatMap(({ subject }) =>
    subject.kind === "volume" ? subject.name : [],
  );
  const names = [
    ...interrupted.map((name) => `service ${name}`),
    ...new Set(volumes.map((name) => `volume ${name}`)),
  ];
  if (names.length === 0) return { ...text, advice, services };
  const omitted = names.length - namedSubjectsMax;
  const list = `${names.slice(0, namedSubjectsMax).join(", ")}${omitted > 0 ? ` and ${omitted} more` : ""}`;
  const [service] = interrupted;
  const remedy = service
    ? say` ${command("service explain", service)} shows what that service needs.`
    : "";
  const cause = `${text.cause}; this interrupts ${list}`;
  return { ...text, cause, advice: say`${advice}${remedy}`, services };
}
