/** Judges a deployer's command by what it showed, what it changed, and the stack's quota. */
import { BrokenPromise } from "../promises.ts";
import type { Outcome } from "../site.ts";
import { type Team, teams } from "../stack-file.ts";
import { hasOpenUpdate, replicasOf, type Service, stackOf } from "../state.ts";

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

/** The managers themselves change the spec of a service whose update is rolled back. */
export function checkOtherStacks(
  team: Team,
  before: readonly Service[],
  after: readonly Service[],
): void {
  const others = before.filter((one) => stackOf(one) !== team.stack && !hasOpenUpdate(one));
  for (const { ID, Spec } of others) {
    const current = after.find((service) => service.ID === ID);
    if (current?.UpdateStatus?.State.startsWith("rollback")) continue;
    if (JSON.stringify(current?.Spec) === JSON.stringify(Spec)) continue;
    const details = `${team.user} changed ${Spec.Name}`;
    throw new BrokenPromise("isolation", "a deployer changed another stack", details);
  }
}

/** Lowering a quota stops no task, so only an increase can break it. */
export function checkQuota(
  { stack }: Team,
  tasksMax: number | null,
  before: readonly Service[],
  after: readonly Service[],
): void {
  const count = (services: readonly Service[]) =>
    services
      .filter((service) => stackOf(service) === stack)
      .reduce((sum, service) => sum + replicasOf(service), 0);
  if (tasksMax === null || count(after) <= Math.max(tasksMax, count(before))) return;
  const details = `${stack} grew from ${count(before)} to ${count(after)} tasks, and its quota is ${tasksMax}`;
  throw new BrokenPromise("quotas", "a deployer exceeded its quota", details);
}
