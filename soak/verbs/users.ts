/** The verbs that replace users, change their roles and rotate their certificate authority. */
import { confirm, outputOf } from "../judges/commands.ts";
import type { Operator } from "../operator.ts";
import { projectDeployer } from "../project.ts";
import { BrokenPromise } from "../promises.ts";
import { teams } from "../stack-file.ts";
import { isJob, replicasOf, type SwarmState } from "../state.ts";
import { atRest, isDeployed, pickOne, type Situation, settled, type Verb, when } from "./verb.ts";

const hasDeployer = ({ book }: Situation) => book.team.user !== "root";

export async function signIn(operator: Operator, user: string): Promise<void> {
  operator.note(`# ${user} gets a new certificate from "shoal user context".`);
  if (await operator.site.signIn(user, operator.manager())) return;
  throw new BrokenPromise("valid-commands", "a user gets no new certificate");
}

async function hasAccess(operator: Operator, user: string): Promise<boolean> {
  return (await operator.run(user, "shoal whoami")).code === 0;
}

const recreate: Verb = {
  name: "recreate-user",
  theme: "teams",
  weight: (situation) => when(hasDeployer(situation), atRest(situation, 0.7)),
  async run(first) {
    const { operator, book, stack, state } = await settled(first);
    const { user } = book.team;
    const inspect = `shoal user inspect --format '{{json .Spec}}' ${user}`;
    const spec = JSON.parse(await outputOf(operator, "root", inspect)) as Record<string, string[]>;
    const lists = { stack: "Stacks", share: "Shares", ports: "Ports", grant: "Grants" };
    const rights = Object.entries(lists).flatMap(([flag, field]) =>
      (spec[field] ?? []).map((entry) => `--${flag} ${entry}`),
    );
    await outputOf(operator, "root", `shoal user rm ${user}`);
    const afterRemoval = await hasAccess(operator, user);
    await operator.must("root", `shoal user create ${user} --role deployer ${rights.join(" ")}`);
    const afterCreation = await hasAccess(operator, user);
    await signIn(operator, user);
    confirm(!afterRemoval, "the certificate of a removed user still works");
    confirm(!afterCreation, "the certificate of a removed user works for a new user of that name");
    const listTasks = (at: SwarmState) =>
      at
        .servicesOf(stack)
        .flatMap((service) => (isJob(service) ? [] : at.runningTasks(service)))
        .map(({ ID }) => ID)
        .sort()
        .join();
    const [before, after] = [listTasks(state), listTasks(await operator.look())];
    confirm(before === after, "the removal of a user replaced a task", `${before}\n${after}`);
  },
};

const restrict: Verb = {
  name: "restrict-user",
  theme: "teams",
  weight: (situation) =>
    when(hasDeployer(situation) && isDeployed(situation), atRest(situation, 0.7)),
  async run(first) {
    const turn = await settled(first);
    const { operator, book, random, stack, state } = turn;
    const { user } = book.team;
    const service = pickOne(
      turn,
      state.servicesOf(stack).filter((one) => !isJob(one)),
    );
    const { Name: name } = service.Spec;
    const role = random.pick(["viewer", "operator"]);
    await outputOf(operator, "root", `shoal user update --role ${role} ${user}`);
    try {
      const shown = await outputOf(operator, user, `shoal service inspect ${name}`);
      const scale = `shoal service scale --detach ${name}=${replicasOf(service)}`;
      const relabel = `shoal service update --detach --no-resolve-image --label-add by=${role} ${name}`;
      const rights = [
        shown.includes("RELEASE="),
        (await operator.run(user, scale)).code === 0,
        (await operator.run(user, relabel)).code === 0,
      ].join();
      const expected = [role === "operator", role === "operator", false].join();
      const details = `reads variables, scales, updates: ${rights}`;
      confirm(rights === expected, `a user does not have the rights of the role ${role}`, details);
    } finally {
      await operator.must("root", `shoal user update --role deployer ${user}`);
    }
  },
};

const rotateAuthority: Verb = {
  name: "rotate-user-ca",
  theme: "teams",
  needsRealNodes: true,
  weight: (situation) => when(hasDeployer(situation) && !situation.operator.isDisturbed, 1),
  async run({ operator, book: { team } }) {
    const late = teams.find(({ user }) => user !== "root" && user !== team.user)?.user ?? "";
    await outputOf(operator, "root", "shoal user ca --rotate");
    const duringRotation = await hasAccess(operator, team.user);
    await signIn(operator, team.user);
    const early = await operator.run("root", "shoal user ca --finish");
    if (early.code !== 0) await operator.must("root", "shoal user ca --finish --force");
    const [withNew, withOld] = [
      await hasAccess(operator, team.user),
      await hasAccess(operator, late),
    ];
    await signIn(operator, late);
    if (operator.themes.has("projects")) await signIn(operator, projectDeployer.user);
    confirm(duringRotation, "a certificate stops working when a rotation begins");
    confirm(early.code !== 0, "a rotation finished although an old certificate was valid");
    confirm(withNew, "a certificate of the new authority does not work after the rotation");
    confirm(!withOld, "a certificate of the old authority works after the rotation");
  },
};

export const userVerbs: readonly Verb[] = [recreate, restrict, rotateAuthority];
