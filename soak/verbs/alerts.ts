/** The verbs that cause trouble on purpose, and judge that the receivers hear of it once. */
import type { AlertList } from "../../src/features/alerts/model/status.ts";
import type { ReceivedEntry } from "../inbox.ts";
import { alertCalmMs, alertDelayMs } from "../judges/alerts.ts";
import { healAll } from "../judges/settle.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import { images } from "../stack-file.ts";
import { injectFault } from "./faults.ts";
import { atRest, isDeployed, settled, type Turn, type Verb, when } from "./verb.ts";

/** A message waits for its rule's delay, for further alerts, and perhaps for a new leader. */
const messageMsMax = 2 * alertDelayMs + 50_000;
const receivers = ["all", "shop", "monitor"];

export async function addReceivers(operator: Operator): Promise<void> {
  const { inbox, receiverUrl: url, isEarlierBuild } = operator.site;
  if (isEarlierBuild) return;
  inbox.clear();
  const flags = `--alert-delay ${alertDelayMs}ms --alert-calm ${alertCalmMs}ms`;
  await operator.must("root", `shoal swarm update ${flags}`);
  await operator.must("root", `shoal alert receiver create all --url ${url}/all`);
  await operator.must("root", `shoal alert receiver create shop --stack shop --url ${url}/shop`);
  await operator.must("root", `shoal alert receiver create monitor --heartbeat ${url}/monitor`);
}

/** Call it once all services and volumes are removed, which ends their alerts. */
export async function removeReceivers(operator: Operator): Promise<void> {
  const { site, alerts } = operator;
  if (site.isEarlierBuild) return;
  // Without the wait for further alerts, the last messages arrive at once.
  await operator.must("root", "shoal swarm update --alert-delay 0s");
  const findOpen = async () => {
    alerts.check(site.inbox);
    const open = [
      ...(await listAlerts(operator)).map(({ Summary }) => Summary),
      ...alerts.listUnresolved(),
    ];
    return open.join("\n") || null;
  };
  await operator.expect("alerts", "an alert outlasts its trouble", findOpen, messageMsMax);
  if (!site.inbox.requests.some(({ receiver }) => receiver === "monitor")) {
    throw new BrokenPromise("alerts", "the monitor gets no heartbeat");
  }
  await operator.must("root", `shoal alert receiver rm ${receivers.join(" ")}`);
}

async function listAlerts(operator: Operator): Promise<AlertList["Alerts"]> {
  return (await operator.site.get<AlertList>(operator.manager(), "/shoal/v1/alerts")).Alerts;
}

/** Returns a function that waits until the receiver of all alerts has been told of the subject. */
function watch(operator: Operator, name: string) {
  const { entries } = operator.site.inbox;
  const start = entries.length;
  const list = (state: ReceivedEntry["State"]) =>
    entries
      .slice(start)
      .filter((one) => one.receiver === "all" && one.Subject.Name === name && one.State === state);
  const expect = async (state: ReceivedEntry["State"], summary: string) => {
    const findMissing = () =>
      list(state).length > 0 ? null : `no message says that ${name} is ${state}`;
    await operator.expect("alerts", summary, findMissing, messageMsMax);
  };
  return { list, expect };
}

async function createFlawed({ operator, random }: Turn, name: string, flags = ""): Promise<void> {
  const flaw = random.pick([
    "--env FLAW=crash",
    "--env FLAW=constraint --constraint node.labels.zone==typo",
  ]);
  const options = `-d --no-resolve-image --restart-delay 200ms --name ${name} ${flags} ${flaw}`;
  await operator.must("root", `shoal service create ${options} ${images.server} /server web`);
}

const applies = (situation: Parameters<Verb["weight"]>[0], weight: number) =>
  when(!situation.operator.site.isEarlierBuild && isDeployed(situation), atRest(situation, weight));

const troubleService: Verb = {
  name: "alert-on-service",
  weight: (situation) => applies(situation, 1),
  async run(first) {
    const turn = await settled(first);
    const { operator } = turn;
    const [loud, silenced, exempt] = ["loud", "silenced", "exempt"].map(
      (name) => `${name}${operator.nextRelease()}`,
    ) as [string, string, string];
    const [heard, unheard] = [
      watch(operator, loud),
      [silenced, exempt].map((name) => watch(operator, name)),
    ];
    try {
      await createFlawed(turn, exempt, "--label shoal.alert=off");
      await createFlawed(turn, silenced);
      await operator.must("root", `shoal alert silence --comment known ${silenced} 1h`);
      await createFlawed(turn, loud);
      await heard.expect("firing", "a service that cannot run raises no alert");
      const explained = await operator.must("root", `shoal alert explain ${loud}`);
      const silences = await operator.must("root", "shoal alert silences");
      if (
        explained?.out.includes("Next:") === false ||
        silences?.out.includes(silenced) === false
      ) {
        throw new BrokenPromise("alerts", "an alert has no next step, or a silence is not listed");
      }
      // The deployer's output is judged like that of any other command.
      await operator.must(turn.user, "shoal alert ls --all");
    } finally {
      await operator.run("root", `docker service rm ${loud} ${silenced} ${exempt}`);
      await operator.run("root", `shoal alert unsilence ${silenced}`);
    }
    if (unheard.some(({ list }) => list("firing").length > 0)) {
      throw new BrokenPromise("alerts", "a silenced or exempt service raises a message");
    }
  },
};

const troubleNode: Verb = {
  name: "alert-on-node",
  theme: "faults",
  weight: (situation) => applies(situation, 1),
  async run(first) {
    const { operator, random } = await settled(first);
    const node = random.pick(operator.nodes);
    const isEarlier = ({ Subject }: { Subject: { Name: string } }) => Subject.Name === node;
    const findEarlier = async () => (await listAlerts(operator)).find(isEarlier)?.Summary ?? null;
    await operator.expect("alerts", "an alert outlasts its trouble", findEarlier, messageMsMax);
    const heard = watch(operator, node);
    await injectFault(operator, node, "kill");
    await heard.expect("firing", "a dead node raises no alert");
    await healAll(operator);
  },
};

const testReceiver: Verb = {
  name: "test-receiver",
  weight: ({ operator }) => when(!operator.site.isEarlierBuild, 1),
  async run({ operator }) {
    const { requests } = operator.site.inbox;
    const start = requests.length;
    await operator.must("root", "shoal alert receiver ls");
    if ((await operator.must("root", "shoal alert receiver test shop")) === null) return;
    if (requests.slice(start).some(({ receiver }) => receiver === "shop")) return;
    throw new BrokenPromise("exit-code", "a test message that succeeded has not arrived");
  },
};

export const alertVerbs: readonly Verb[] = [troubleService, troubleNode, testReceiver];
