/** The verbs that work inside the application: in a new container, in a task, and through a port. */
import { findFreePort } from "../../src/io/testing/free-port.ts";
import { confirm } from "../judges/commands.ts";
import { StepSkipped } from "../operator.ts";
import { releaseOf, replicasOf } from "../state.ts";
import {
  atRest,
  isDeployed,
  pickOne,
  type Situation,
  settled,
  type Turn,
  type Verb,
  when,
} from "./verb.ts";

/** The command `forward` runs until it is killed after this time. */
const forwardMs = 8_000;

const weight = (situation: Situation) => when(isDeployed(situation), atRest(situation, 1));

/** Returns one of the stack's servers that has a task, once the swarm has settled. */
async function pickServer(first: Turn) {
  const turn = await settled(first);
  const servers = ["web", "api"].flatMap(
    (name) => turn.state.service(`${turn.stack}_${name}`) ?? [],
  );
  const { Spec } = pickOne(
    turn,
    servers.filter((one) => replicasOf(one) > 0),
  );
  return { name: Spec.Name, release: releaseOf(Spec.TaskTemplate) };
}

const runCommand: Verb = {
  name: "run-command",
  theme: "releases",
  needsRealNodes: true,
  weight,
  async run(turn) {
    const { operator, random, user } = turn;
    const { name, release } = await pickServer(turn);
    const script = `${name} sh -c 'read word; echo $word $RELEASE; exit 7'`;
    const line = random.pick([`shoal service run -i ${script}`, `shoal service exec -i ${script}`]);
    const { code, out, err } = await operator.run(user, line, { input: "release\n" });
    if (/quota/.test(err)) throw new StepSkipped();
    const isRight = code === 7 && out === `release ${release}\n`;
    confirm(
      isRight,
      "a command in a service lost its input, output or exit code",
      `${code}: ${out}${err}`,
    );
  },
};

const forwardPort: Verb = {
  name: "forward-port",
  theme: "releases",
  needsRealNodes: true,
  weight: (situation) => when(!situation.operator.site.isEarlierBuild, weight(situation)),
  async run(turn) {
    const { operator, user } = turn;
    const { name, release } = await pickServer(turn);
    const port = await findFreePort();
    let [answer, isOver] = ["", false];
    const command = operator
      .run(user, `shoal service forward ${name} ${port}:80`, { timeoutMs: forwardMs })
      .finally(() => {
        isOver = true;
      });
    const ask = async () => {
      while (answer !== release && !isOver) {
        await operator.site.sleep(300);
        answer = await operator.site.request("localhost", port, "/").catch(String);
      }
    };
    const [{ err }] = await Promise.all([command, ask()]);
    confirm(answer === release, "a forwarded port does not reach its service", `${answer}\n${err}`);
  },
};

export const consoleVerbs: readonly Verb[] = [runCommand, forwardPort];
