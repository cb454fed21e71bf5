/** The verbs that switch and require user namespaces. Settling judges the IDs and the data. */
import { confirm, outputOf } from "../judges/commands.ts";
import { settle } from "../judges/settle.ts";
import { hasUserNamespace } from "../judges/user-namespaces.ts";
import { BrokenPromise } from "../promises.ts";
import { isJob } from "../state.ts";
import {
  atRest,
  findDatabase,
  isDeployed,
  pickOne,
  type Situation,
  settled,
  type Turn,
  type Verb,
  when,
} from "./verb.ts";

const update = "shoal service update -d --no-resolve-image";

const applies = (situation: Situation) =>
  isDeployed(situation) && !situation.operator.site.isEarlierBuild;
const listServers = ({ state, stack }: Turn) =>
  state.servicesOf(stack).filter((one) => !isJob(one));

const switchNamespace: Verb = {
  name: "switch-user-namespace",
  weight: (situation) => when(applies(situation), 5),
  async run(turn) {
    const { operator, random, user } = turn;
    const service = (random.chance(400) && findDatabase(turn)) || pickOne(turn, listServers(turn));
    const change = hasUserNamespace(service)
      ? random.pick(["--label-add shoal.userns=off", "--label-rm shoal.userns"])
      : "--label-add shoal.userns=on";
    await operator.must(user, `${update} ${change} ${service.Spec.Name}`);
    // No task shows this label, so the service seems settled until the leader has begun its update.
    await operator.site.sleep(1_000);
    if (operator.faults.size === 0 && random.chance(500)) await settle(operator);
  },
};

const requireNamespace: Verb = {
  name: "require-user-namespace",
  theme: "teams",
  weight: (situation) => when(applies(situation), atRest(situation, 1)),
  async run(first) {
    const turn = await settled(first);
    const { operator, stack, user } = turn;
    const { Name: name } = pickOne(
      turn,
      listServers(turn).filter(
        (one) => !hasUserNamespace(one) && !one.Spec.Labels?.["shoal.userns"],
      ),
    ).Spec;
    const entry = user === "root" ? `'${stack}*'` : `user:${user}`;
    const added = await operator.must("root", `shoal swarm update --userns-required-add ${entry}`);
    if (added === null) return;
    try {
      const advice = `shoal service update --force ${name}`;
      confirm(added.err.includes(`"${advice}"`), "an uncovered service is not named", added.err);
      if ((await operator.run(user, `${update} --label-add shoal.userns=off ${name}`)).code === 0) {
        throw new BrokenPromise("host-ids", "a service opts out of a required user namespace");
      }
      await outputOf(operator, user, advice.replace("--force", "-d --force"));
      const service = (await operator.look()).service(name);
      confirm(service !== undefined && hasUserNamespace(service), "a requirement is not applied");
    } finally {
      await operator.must("root", `shoal swarm update --userns-required-rm ${entry}`);
    }
    await settle(operator);
  },
};

export const userNamespaceVerbs: readonly Verb[] = [switchNamespace, requireNamespace];
