/** The verb that lets a service sleep, and wakes it. */
import { confirm, outputOf } from "../judges/commands.ts";
import { BrokenPromise } from "../promises.ts";
import { images } from "../stack-file.ts";
import type { SwarmState } from "../state.ts";
import { atRest, settled, type Verb } from "./verb.ts";

const name = "dozer";
const port = 8_090;
const labels = ["shoal.scale=0-1", "shoal.sleep.after=10s", "shoal.sleep.ignore=192.0.2.0/24"];
/** A node that has just restarted delays the sleep. */
const sleepMsMax = 90_000;

const sleepAndWake: Verb = {
  name: "sleep-and-wake",
  theme: "chores",
  needsRealNodes: true,
  weight: (situation) => atRest(situation, 2),
  async run(first) {
    const { operator, random } = await settled(first);
    const { site } = operator;
    const run = (line: string) => outputOf(operator, "root", line);
    const flags = `--publish ${port}:80 ${labels.map((label) => `--label ${label}`).join(" ")}`;
    try {
      await run(
        `docker service create -d --no-resolve-image --name ${name} ${flags} ${images.server} /server web`,
      );
      await operator.expect("sleep", "an idle service does not sleep", findWakefulness, sleepMsMax);
      const explanation = await run(`shoal service explain ${name}`);
      confirm(/sleeping/.test(explanation), "service explain lacks the sleep", explanation);
      const node = random.pick(operator.healthyNodes);
      const prelude = random.pick(["none", "wake", "update", "restart"]);
      if (prelude === "wake") await run(`shoal service wake ${name}`);
      if (prelude === "update") await run(`docker service update -d --force ${name}`);
      if (prelude === "restart") {
        await site.restartDaemon(node);
        await settled(first);
      }
      await site.request(node, port, "/", sleepMsMax).catch((error: unknown) => {
        const details = `${String(error)} through ${node}, after "${prelude}"`;
        throw new BrokenPromise("sleep", "the client of a sleeping service is not served", details);
      });
    } finally {
      await operator.must("root", `shoal service rm ${name}`, { unless: /not found/ });
    }
  },
};

function findWakefulness(state: SwarmState): string | null {
  const service = state.service(name);
  if (service === undefined) return "the service is missing";
  return service.SleepStatus?.State === "asleep" ? null : state.describe(service);
}

export const sleepVerbs: readonly Verb[] = [sleepAndWake];
