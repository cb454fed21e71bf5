/** The verbs that read the metrics history. */
import type { SeriesListJson } from "../../src/features/history/model/json.ts";
import { outputOf } from "../judges/commands.ts";
import { visit } from "../judges/entry-nodes.ts";
import { compareRequestCounts } from "../judges/history.ts";
import { settle } from "../judges/settle.ts";
import { BrokenPromise } from "../promises.ts";
import { teams } from "../stack-file.ts";
import { expectRelease, sitePage, updateSite, withSite } from "./routes.ts";
import { atRest, isDeployed, settled, type Verb, when } from "./verb.ts";

const lookBack: Verb = {
  name: "look-back",
  needsRealNodes: true,
  weight: (situation) => when(isDeployed(situation), 2),
  async run({ operator, random, user }) {
    const command = random.pick(["shoal top", "shoal http paths"]);
    const output = await outputOf(
      operator,
      user,
      `${command} --since ${random.pick(["10m", "24h", "30d"])}`,
    );
    const foreign = teams.find(
      (team) => user !== "root" && team.user !== user && output.includes(`${team.stack}_`),
    );
    if (foreign) throw new BrokenPromise("isolation", "the history shows another stack", output);
  },
};

const countRequests: Verb = {
  name: "count-past-requests",
  theme: "routes",
  needsRealNodes: true,
  weight: (situation) => atRest(situation, 2),
  async run(first) {
    const turn = await settled(first);
    const { operator, random } = turn;
    const browse = async () => {
      for (let count = 0; count < 150; count++)
        await visit(operator, random.pick(operator.nodes), sitePage);
    };
    await withSite(turn, [], async () => {
      const [{ ID, CreatedAt }] = JSON.parse(
        await outputOf(operator, "root", "shoal service inspect site"),
      );
      await browse();
      const node = random.pick(operator.nodes);
      operator.disturb();
      operator.note(`# The daemon of ${node} is killed, and its supervisor starts it again.`);
      await operator.site.restartDaemon(node);
      await browse();
      await settle(operator);
      await updateSite(operator, "--env-add RELEASE=2");
      await browse();
      await expectRelease(operator, "2");
      for (const manager of operator.site.managers) {
        const findMissing = async () => {
          const answer = await outputOf(
            operator,
            "root",
            `shoal service explain --since 1h --format json ${ID}`,
            { node: manager },
          );
          const log = await outputOf(operator, "root", `shoal http logs --since ${CreatedAt} site`);
          return compareRequestCounts(
            (JSON.parse(answer) as SeriesListJson).Series[0]?.Total.Requests ?? 0,
            log.split("\n").length,
          );
        };
        await operator.expect("history", "the history lacks requests", findMissing, 30_000);
      }
    });
  },
};

export const historyVerbs: readonly Verb[] = [lookBack, countRequests];
