/** Makes the alert of a dead worker as severe as the troubles that it stands for. */
import type { Steps } from "../../../lib/steps.ts";
import { alertRules } from "../model/rules.ts";
import { describeTrouble, type Findings, type Trouble } from "./trouble.ts";

const namedSubjectsMax = 5;

export function* escalateNodeOutages({ troubles }: Findings): Steps {
  const explained = new Map<string, Trouble[]>();
  for (const trouble of troubles) {
    const { origin, rule } = trouble;
    if (origin?.severity !== "warning" || alertRules[rule].severity !== "critical") continue;
    const list = explained.get(origin.nodeName) ?? [];
    explained.set(origin.nodeName, list);
    list.push(trouble);
    yield;
  }
  for (const [index, trouble] of [...troubles].entries()) {
    const { rule, subject, origin } = trouble;
    const critical = rule === "SwarmNodeDown" ? explained.get(subject.name) : undefined;
    if (critical !== undefined) {
      const describe = () => describeOutage(trouble, critical);
      troubles.push({ ...trouble, rule: "SwarmNodeOutage", describe });
    } else if (origin !== undefined && explained.has(origin.nodeName)) {
      troubles[index] = { ...trouble, origin: { ...origin, severity: "critical" } };
    }
    yield;
  }
}

function describeOutage(node: Trouble, critical: readonly Trouble[]) {
  const { cause, advice, services } = describeTrouble(node);
  const names = [...new Set(critical.map(({ subject }) => `${subject.kind} ${subject.name}`))];
  const omitted = names.length - namedSubjectsMax;
  const list = `${names.slice(0, namedSubjectsMax).join(", ")}${omitted > 0 ? ` and ${omitted} more` : ""}`;
  const service = critical.find(({ subject }) => subject.kind === "service")?.subject.name;
  const remedy = service
    ? ` "shoal service explain ${service}" shows what that service needs.`
    : "";
  return { cause: `${cause}; this interrupts ${list}`, advice: advice + remedy, services };
}
