/** Judges that the result of a deployment never changes, and that all of its readers report it. */
import { judgeStack } from "../../src/dashboard/page/stack-health.ts";
import type { RevisionJson } from "../../src/features/stacks/model/stack-plan.ts";
import type { ServiceHealthJson } from "../../src/specs/engine-types.ts";
import type { ReceivedEntry } from "../inbox.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import type { Outcome } from "../site.ts";
import { type SwarmState, stackOf } from "../state.ts";
import { readHistory } from "./atomic.ts";

type History = readonly RevisionJson[];

/** The dashboard's state of a stack whose latest deployment has this result, and whose services are healthy. */
const badges: Readonly<Record<string, string>> = {
  failed: "deployment failed",
  "rolled back": "rolled back",
  "partly rolled back": "partly rolled back",
};

export class DeploymentJudge {
  /** The first record that was seen of each deployment that has ended. */
  readonly #records = new Map<string, string>();

  /** Reads the history of every stack, and asks the other readers about its latest deployment. */
  async check(operator: Operator, state: SwarmState): Promise<void> {
    for (const stack of new Set(state.services.flatMap((service) => stackOf(service) || []))) {
      const history = await readHistory(operator, stack);
      if (history === null) continue;
      this.checkHistory(stack, history);
      checkDashboard(stack, history);
      checkAlerts(stack, history, operator.site.inbox.entries);
      const name = history.at(-1)?.Deployment?.Members[0]?.Name;
      const path = `/shoal/v1/services/${name}/explain`;
      const explained = name && (await operator.read<{ Health: ServiceHealthJson | null }>(path));
      if (explained) checkExplanation(stack, history, explained.Health?.Deployment);
    }
  }

  checkHistory(stack: string, history: History): void {
    for (const { Revision, CreatedAt, Outcome, Deployment, IsSummary } of history) {
      if (Deployment === undefined || IsSummary) continue;
      // A stack that was removed and deployed again repeats its numbers.
      const key = `${stack} ${Revision} ${CreatedAt}`;
      const { Result, Members, Phases, Failure } = Deployment;
      const record = JSON.stringify({ Outcome, Result, Members, Phases, Failure });
      const first = this.#records.get(key) ?? record;
      if (first !== record) throw broken("a result has changed", `${key}\n${first}\n${record}`);
      if (Result === null) continue;
      if (Outcome !== Result.Outcome) throw broken("the history ignores a result", record);
      this.#records.set(key, record);
    }
  }
}

/** Judges a command that has waited for a deployment. `before` is the history before it. */
export function checkWait(before: History, after: History, { code, out, err }: Outcome): void {
  const own = after.find(({ Revision }) => Revision === (before.at(-1)?.Revision ?? 0) + 1);
  if (own?.Deployment === undefined || (before.at(-1)?.Outcome ?? "") === "updating") return;
  const details = `${JSON.stringify(own)}\n${out}${err}`;
  if (code === 0 && /^Stack \S+ converged$/m.test(out) && own.Outcome !== "deployed") {
    throw broken("a wait has succeeded, but its deployment has not", details);
  }
  const hasFailed = /stack \S+ failed: (?!revision \d+ is deployed)/.test(err);
  if (hasFailed && own.Outcome === "deployed") {
    throw broken("a wait has failed, but its deployment has succeeded", details);
  }
}

export function checkExplanation(
  stack: string,
  history: History,
  explained: ServiceHealthJson["Deployment"],
): void {
  const revision = history.find(({ Revision }) => Revision === explained?.Revision);
  const result = explained?.Stack === stack ? revision?.Deployment?.Result : null;
  if (result == null || result.Outcome === explained?.Outcome) return;
  throw broken("service explain reports another result", JSON.stringify([explained, result]));
}

export function checkDashboard(stack: string, history: History): void {
  const { Deployment, Rollout } = history.at(-1) ?? {};
  const outcome = Deployment?.Result?.Outcome;
  if (outcome === undefined || Rollout?.IsRestoration) return;
  const { state } = judgeStack(stack, { services: {}, health: {}, routes: {} }, history);
  const isOther = badges[outcome] === undefined && outcome !== "deployed";
  if (isOther || state === (badges[outcome] ?? "unknown")) return;
  throw broken("the dashboard reports another result", `${stack}: ${state}, and not ${outcome}`);
}

export function checkAlerts(
  stack: string,
  history: History,
  entries: readonly Pick<ReceivedEntry, "Subject" | "Cause" | "StartedAt">[],
): void {
  for (const entry of entries.filter(({ Subject }) => Subject.Kind === "stack")) {
    const [, number, not] =
      /^revision (\d+) of stack \S+ was (not )?undone/.exec(entry.Cause) ?? [];
    const revision = history.find(({ Revision }) => Revision === Number(number));
    const result = entry.Subject.Name === stack ? revision?.Deployment?.Result : null;
    if (result == null || Date.parse(result.EndedAt) > Date.parse(entry.StartedAt)) continue;
    if (result.Outcome === (not ? "failed" : "rolled back")) continue;
    throw broken("an alert reports another result", JSON.stringify([entry, result]));
  }
}

function broken(summary: string, details: string): BrokenPromise {
  return new BrokenPromise("results", summary, details);
}
