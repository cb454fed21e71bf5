/** The verbs that search, configure and remove the logs of tasks. */
import { confirm, outputOf } from "../judges/commands.ts";
import { checkLogLines } from "../judges/logs.ts";
import { images } from "../stack-file.ts";
import { atRest, isDeployed, settled, type Verb, when } from "./verb.ts";

const lineCount = 300;

const search: Verb = {
  name: "search-logs",
  needsRealNodes: true,
  weight: (situation) => when(isDeployed(situation), 2),
  async run({ operator, random, stack, user }) {
    const line = random.pick([
      "shoal logs --tail 50",
      `shoal logs --stack ${stack} --since 5m --grep 'error|listen' --ignore-case`,
    ]);
    // The copy of a worker that has been replaced causes a warning.
    await operator.must(user, line, { unless: /has been removed; the copy/ });
  },
};

const configure: Verb = {
  name: "configure-logs",
  theme: "chores",
  needsRealNodes: true,
  weight: () => 2,
  async run({ operator, random }) {
    const setting = random.pick([
      "shoal.logs.copies=1",
      "shoal.logs.copies=2",
      "shoal.logs.partners=node.role==manager",
      "shoal.logs.retention=1h",
      "shoal.logs.space=200m",
    ]);
    await operator.must("root", `shoal swarm update ${setting.replace("shoal.logs.", "--log-")}`);
  },
};

const outlive: Verb = {
  name: "read-removed-logs",
  theme: "chores",
  needsRealNodes: true,
  weight: (situation) => when(isDeployed(situation), atRest(situation, 1)),
  async run(first) {
    const { operator, random } = await settled(first);
    const name = `soak-log${operator.nextRelease()}`;
    const isArchived = random.chance(800);
    const flags = `--mode replicated-job --log-driver json-file --log-opt max-size=2k ${isArchived ? "" : "--label shoal.logs=off"}`;
    const command = `--no-resolve-image --entrypoint seq ${images.job} ${lineCount}`;
    await outputOf(operator, "root", `docker service create -q --name ${name} ${flags} ${command}`);
    await outputOf(operator, "root", `docker service rm ${name}`);
    const read = async () =>
      (await operator.run("root", `shoal logs --format {{.Text}} ${name}`)).out;
    const findLines = async () => ((await read()) === "" ? null : "the lines are still there");
    if (!isArchived) {
      await operator.expect("exit-code", "shoal.logs=off was ignored", findLines, 30_000);
      return;
    }
    checkLogLines(await read(), lineCount);
    const remove = async () => {
      const { code, err } = await operator.run("root", `shoal logs rm ${name}`);
      return code === 0 ? null : err;
    };
    // The command fails for as long as the container exists.
    await operator.expect("valid-commands", "shoal logs rm does not succeed", remove, 30_000);
    confirm((await findLines()) === null, "shoal logs rm left lines behind");
  },
};

export const logVerbs: readonly Verb[] = [search, configure, outlive];
