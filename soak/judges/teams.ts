/** Judges a deployer's command by what it showed, what it changed, and the stack's quota. */
import { BrokenPromise } from "../promises.ts";
import type { Outcome } from "../site.ts";
import { type Team, teams } from "../stack-file.ts";
import { replicasOf, type Service, stackOf } from "../state.ts";
import { describeChange, isBlamedOn, type TracedChange } from "./changes.ts";

/** Checks that the output names no object of another stack that the user has not named itself. */
export function checkOutput(team: Team, typed: string, { out, err }: Outcome): void {
  for (const { stack } of teams.filter((other) => other !== team)) {
    // A team's own labels name the `web` of other stacks, or all of their services.
    const pattern = new RegExp(
      `\\b${stack}_(api|db|database|nightly|migrate|fix|data|default|token|banner)\\b`,
    );
    const [name] = pattern.exec(out + err) ?? [];
    if (name === undefined || typed.includes(name)) continue;
    const details = `${team.user} sees ${name}:\n${out}${err}`;
    throw new BrokenPromise("isolation", "a deployer sees an object of another stack", details);
  }
}

/** `changes` are those between the readings before and after the command. */
export function checkOtherStacks(team: Team, changes: readonly TracedChange[]): void {
  const blamed = changes.filter(
    (change) => change.before && change.stack !== team.stack && isBlamedOn(team.user, change),
  );
  if (blamed.length === 0) return;
  const details = [`During a command of ${team.user}:`, ...blamed.map(describeChange)].join("\n");
  throw new BrokenPromise("isolation", "a deployer changed another stack", details);
}

/**
 * Lowering a quota stops no task, so only an increase by the user can break it. `services` is the
 * reading after the command.
 */
export function checkQuota(
  { stack, user }: Team,
  tasksMax: number | null,
  services: readonly Service[],
  changes: readonly TracedChange[],
): void {
  const count = (list: readonly (Service | undefined)[]) =>
    list.reduce((sum, one) => sum + (one && stackOf(one) === stack ? replicasOf(one) : 0), 0);
  const countGrowth = (list: readonly TracedChange[]) =>
    count(list.map(({ after }) => after)) - count(list.map(({ before }) => before));
  const own = changes.filter((change) => change.stack === stack);
  const blamed = own.filter((change) => isBlamedOn(user, change));
  const total = count(services);
  if (tasksMax === null || total <= tasksMax) return;
  if (countGrowth(own) <= 0 || countGrowth(blamed) <= 0) return;
  const growth = `${stack} grew from ${total - countGrowth(own)} to ${total} tasks, and its quota is ${tasksMax}`;
  const details = [growth, ...own.map(describeChange)].join("\n");
  throw new BrokenPromise("quotas", "a deployer exceeded its quota", details);
}
