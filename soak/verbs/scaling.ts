/** The verb that runs a service with a range of replicas. */
import { confirm, outputOf } from "../judges/commands.ts";
import { images } from "../stack-file.ts";
import { replicasOf, type SwarmState } from "../state.ts";
import { atRest, settled, type Verb } from "./verb.ts";

const name = "elastic";
const metrics = [
  ["shoal.scale.cpu=0.5"],
  ["shoal.scale.connections=50"],
  ["shoal.scale.requests=10", "shoal.http=elastic.test:80"],
  // Nothing answers at this address, which must keep the count.
  ["shoal.scale.queue=http://127.0.0.1:9/depth", "shoal.scale.per-task=30"],
];

const autoscale: Verb = {
  name: "autoscale",
  theme: "chores",
  weight: (situation) => atRest(situation, 2),
  async run(first) {
    const { operator, random } = await settled(first);
    const run = (line: string) => outputOf(operator, "root", line);
    const hasRoutes = operator.themes.has("routes");
    const metric = random.pick(
      metrics.filter((one) => hasRoutes || !/shoal\.http=/.test(`${one}`)),
    );
    const lowest = /queue/.test(`${metric}`) ? 3 : 2;
    const labels = ["shoal.scale=2-4", "shoal.scale.down-after=10s", ...metric];
    const flags = labels.map((label) => `--label ${label}`).join(" ");
    const expectCount = (min: number, max: number) =>
      operator.expect("exit-code", "an autoscaled service has the wrong count", (state) =>
        findCountProblem(state, min, max),
      );
    try {
      await run(`docker network create --driver overlay ${name}`);
      await run(
        `docker service create -d --no-resolve-image --name ${name} --network ${name} --replicas 3 ${flags} ${images.server} /server web`,
      );
      await run(`docker service update -d --no-resolve-image --replicas 1 --force ${name}`);
      await operator.site.sleep(random.pick([1_000, 25_000]));
      await expectCount(lowest, 3);
      const explanation = await run(`shoal service explain ${name}`);
      confirm(/in the range 2-4/.test(explanation), "service explain lacks the range", explanation);
      const { code, err } = await operator.run("root", `shoal service scale -d ${name}=1`);
      confirm(code !== 0, "shoal service scale succeeded on an autoscaled service");
      const [advice] = /(?:shoal|docker) service update [^"]+/.exec(err) ?? [];
      if (advice === undefined) return;
      await run(advice.replace("update", "update -d"));
      await expectCount(1, 1);
    } finally {
      await operator.must("root", `shoal service rm ${name}`, { unless: /not found/ });
      const remove = async () => {
        const { code, err } = await operator.run("root", `docker network rm ${name}`);
        return code === 0 || /not found/.test(err) ? null : err;
      };
      await operator.expect("valid-commands", "docker network rm does not succeed", remove, 60_000);
    }
  },
};

function findCountProblem(state: SwarmState, min: number, max: number): string | null {
  const service = state.service(name);
  if (service === undefined) return "the service is missing";
  const replicas = replicasOf(service);
  return replicas >= min && replicas <= max ? null : state.describe(service);
}

export const scalingVerbs: readonly Verb[] = [autoscale];
