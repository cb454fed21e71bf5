/** The verbs for the options of a route, which use a service of their own, and for the owner of a name. */
import { confirm, outputOf } from "../judges/commands.ts";
import { findWrongPage, servingMsMax, visit } from "../judges/entry-nodes.ts";
import { describePage } from "../judges/routes.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import type { Visit } from "../site.ts";
import { images, memoryLimitBytes, teams } from "../stack-file.ts";
import { isHeld, releaseOf, type SwarmState } from "../state.ts";
import { atRest, pickOne, settled, type Turn, type Verb } from "./verb.ts";

export const sitePage = { host: "site.test", path: "/name" } as const;
/** The user `guest` has the password `sesame`. */
export const passwordFile = "guest:$5$soak$8VyrQSYcyerAPY/YNFNbnKcWRG3ZLQz7dUntH/iqcW9\n";
const signIn = (password: string) => ({ authorization: `Basic ${btoa(`guest:${password}`)}` });

/** Waits until the nodes give one of the answers. */
export async function expectPage(
  operator: Operator,
  summary: string,
  request: Partial<Visit>,
  answer: string,
  nodes?: readonly string[],
): Promise<void> {
  const findProblem = () => findWrongPage(operator, { ...sitePage, ...request }, [answer], nodes);
  await operator.expect("entry-nodes", summary, findProblem, servingMsMax);
}

/** Runs `work` while the service `site` serves release 1 at `sitePage` on all nodes. */
export async function withSite(
  { operator }: Turn,
  labels: readonly string[],
  work: () => Promise<void>,
): Promise<void> {
  const flags = [
    "--detach --no-resolve-image --name site --replicas 2 --env NAME=site --env RELEASE=1",
    "--update-order start-first --update-monitor 1s --stop-grace-period 5s",
    ...["shoal.http=site.test:80", "shoal.ready=http://:80/", "shoal.ready.interval=300ms"]
      .concat(labels)
      .map((label) => `--label ${label}`),
  ];
  const line = `shoal service create ${flags.join(" ")} ${images.server} /server web`;
  await outputOf(operator, "root", line);
  try {
    await expectRelease(operator, "1");
    await work();
  } finally {
    await operator.must("root", "shoal service rm site");
  }
}

export async function expectRelease(operator: Operator, release: string): Promise<void> {
  const findDeviation = (state: SwarmState) => {
    const service = state.service("site");
    if (service === undefined) return "the service does not exist";
    const isDone = state.findDeviation(service) === null && state.liveTasks(service).length === 2;
    return isDone ? null : state.describe(service);
  };
  await operator.expect("recovery", "a service with a route does not run", findDeviation, 60_000);
  await expectPage(operator, "a route is not served", {}, `200 site ${release}`);
}

export function updateSite(operator: Operator, flags: string): Promise<string> {
  const line = `shoal service update --detach --no-resolve-image ${flags} site`;
  return outputOf(operator, "root", line);
}

/** Sends requests one after another through one node, and returns the answers. */
async function browse(operator: Operator, node: string, count: number, headers = {}) {
  const answers: string[] = [];
  while (answers.length < count) {
    answers.push(describePage(await visit(operator, node, { ...sitePage, headers })));
  }
  return answers;
}

/** Each of them changes live labels of the service `site`, and checks their effect. */
const optionChecks: readonly ((turn: Turn) => Promise<void>)[] = [
  async ({ operator }) => {
    await outputOf(operator, "root", "shoal secret create guests -", { input: passwordFile });
    await updateSite(operator, "--label-add shoal.http.auth=guests");
    await expectPage(operator, "a route asks for no password", {}, "401");
    await expectPage(operator, "a password is refused", { headers: signIn("sesame") }, "200");
    await expectPage(operator, "a wrong password is accepted", { headers: signIn("x") }, "401");
    const input = passwordFile.replace("guest:", "other:");
    await outputOf(operator, "root", "shoal secret update --label-add shoal.renew=auto guests -", {
      input,
    });
    await expectPage(
      operator,
      "a replaced password is accepted",
      { headers: signIn("sesame") },
      "401",
    );
    const { code } = await operator.run("root", "shoal secret rm guests");
    confirm(code !== 0, "the passwords of a route were removed");
    await updateSite(operator, "--label-rm shoal.http.auth");
  },
  async ({ operator }) => {
    await updateSite(operator, "--label-add shoal.http.allow=203.0.113.0/24");
    await expectPage(operator, "a client outside the allowed subnets is served", {}, "403");
    const headers = { "x-forwarded-for": "203.0.113.5" };
    await expectPage(operator, "a client can claim another address", { headers }, "403");
    await updateSite(operator, "--label-add shoal.http.allow=203.0.113.0/24,0.0.0.0/0");
  },
  async ({ operator, random }) => {
    await updateSite(operator, "--label-add shoal.http.sticky=true");
    const [first, path] = [random.pick(operator.nodes), "/task"];
    const findOtherTask = async () => {
      const { headers, body } = await visit(operator, first, { ...sitePage, path });
      const [cookie] = headers["set-cookie"]?.split(";") ?? [];
      if (cookie === undefined) return `${first} sets no cookie`;
      const request = { ...sitePage, path, headers: { cookie } };
      const find = () => findWrongPage(operator, request, [`200 ${body.trim()}`]);
      return (await find()) ?? (await find());
    };
    await operator.expect("routes", "a sticky client changes its task", findOtherTask, 15_000);
  },
  async ({ operator }) => {
    const plain = { isPlain: true };
    await expectPage(operator, "HTTP is not redirected", plain, "308 https://site.test/name");
    await updateSite(operator, "--label-add shoal.http.tls=off");
    await expectPage(operator, "a route without TLS is not served", plain, "200 site 1");
    await updateSite(operator, "--label-rm shoal.http.tls");
  },
];

const protectRoute: Verb = {
  name: "change-route-options",
  theme: "routes",
  needsRealNodes: true,
  weight: (situation) => atRest(situation, 2),
  async run(first) {
    const turn = await settled(first);
    const { operator, random } = turn;
    try {
      await withSite(turn, [], async () => {
        for (const check of optionChecks.filter(() => random.chance(700))) {
          await check(turn);
          await expectPage(operator, "a route is not served again", {}, "200 site 1");
        }
      });
    } finally {
      await operator.must("root", "shoal secret rm guests", { unless: /not found|No such/ });
    }
  },
};

/** Returns a problem unless release 2 has sent its share of the answers, and release 1 the others. */
export function findWrongShare(answers: readonly string[], percent: number): string | null {
  const count = (release: number) => answers.filter((one) => one === `200 site ${release}`).length;
  const isShare = Math.abs(count(2) - (answers.length * percent) / 100) <= 1;
  if (isShare && count(1) + count(2) === answers.length) return null;
  const others = [...new Set(answers)].join(", ");
  return `${count(2)} of ${answers.length} requests reached the canary instead of ${percent}%: ${others}`;
}

/** An abort is complete when its command returns, so this does not wait. */
async function requireNoCanary(operator: Operator, headers: Record<string, string>): Promise<void> {
  const pages = await Promise.all(
    operator.nodes.map((node) => visit(operator, node, { ...sitePage, headers })),
  );
  const answers = pages.map(describePage);
  if (answers.includes("200 site 2"))
    throw new BrokenPromise("canaries", "an aborted canary gets a request", answers.join(", "));
}

const shareRequests: Verb = {
  name: "share-requests-with-canary",
  theme: "routes",
  weight: (situation) => atRest(situation, 1.5),
  async run(first) {
    const turn = await settled(first);
    const { operator, random } = turn;
    const percent = random.pick([0, 5, 25, 50]);
    const labels = [`shoal.canary.traffic=${percent}%`, "shoal.canary.header=beta"];
    await withSite(turn, ["shoal.canary=1", ...labels], async () => {
      await updateSite(operator, "--env-add RELEASE=2");
      const findUnheld = (state: SwarmState) =>
        state.services.some((one) => one.Spec.Name === "site" && isHeld(one)) ? null : "not held";
      await operator.expect("recovery", "a canary does not start", findUnheld, 60_000);
      const headers = { "x-canary": "beta" };
      await expectPage(operator, "a header does not select the canary", { headers }, "200 site 2");
      const problem = findWrongShare(
        await browse(operator, random.pick(operator.nodes), 40),
        percent,
      );
      if (problem !== null)
        throw new BrokenPromise("canaries", "a canary does not get its share", problem);
      const isPromoted = random.chance(500);
      const line = isPromoted ? "shoal service promote site" : "shoal service abort site";
      await outputOf(operator, "root", line);
      if (!isPromoted) await requireNoCanary(operator, headers);
      await expectRelease(operator, isPromoted ? "2" : "1");
    });
  },
};

/** Returns a problem until the service has release 1 again. It throws once the canaries are promoted. */
export function findUnabortedCanary(state: SwarmState): string | null {
  const service = state.service("site");
  if (service === undefined) return "the service does not exist";
  if (releaseOf(service.Spec.TaskTemplate) === "1") return null;
  if (state.runningTasks(service).filter(({ Spec }) => releaseOf(Spec) === "1").length >= 2)
    return state.describe(service);
  throw new BrokenPromise("canaries", "a failing canary was promoted", state.describe(service));
}

const failCanary: Verb = {
  name: "release-failing-canary",
  theme: "routes",
  weight: (situation) => atRest(situation, 1.5),
  async run(first) {
    const turn = await settled(first);
    const { operator, random } = turn;
    const labels = random.pick([
      [],
      ["shoal.canary.traffic=25%"],
      ["shoal.canary.promote=1s"],
      ["shoal.canary.promote=1s", "shoal.canary.requests=10"],
    ]);
    await withSite(turn, ["shoal.canary=1", ...labels], async () => {
      await updateSite(operator, "--env-add RELEASE=2 --env-add STATUS=500");
      const findProblem = async (state: SwarmState) => {
        await browse(operator, random.pick(operator.nodes), 12);
        return findUnabortedCanary(state);
      };
      await operator.expect("canaries", "a failing canary is not aborted", findProblem, 60_000);
      await expectRelease(operator, "1");
    });
  },
};

const failUpdate: Verb = {
  name: "release-failing-version",
  theme: "routes",
  weight: (situation) => atRest(situation, 1.5),
  async run(first) {
    const turn = await settled(first);
    const { operator, random } = turn;
    await withSite(turn, [], async () => {
      const browseAny = () => browse(operator, random.pick(operator.nodes), 12);
      // The update is compared with the responses that the leader has counted before it.
      const findUncounted = async () => {
        await browseAny();
        const rate = await outputOf(operator, "root", "shoal http ls --format {{.Errors}} site");
        return rate.trim() === "0%" ? null : `the error rate is ${rate}`;
      };
      await operator.expect("counted", "requests are not counted", findUncounted, 90_000);
      const flags = "--update-failure-action rollback --update-monitor 15s";
      await updateSite(operator, `${flags} --env-add RELEASE=2 --env-add STATUS=500`);
      const findProblem = async (state: SwarmState) => {
        await browseAny();
        const service = state.service("site");
        if (service === undefined) return "the service does not exist";
        return releaseOf(service.Spec.TaskTemplate) === "1" ? null : state.describe(service);
      };
      await operator.expect(
        "failing-updates",
        "a failing update is not rolled back",
        findProblem,
        60_000,
      );
      await expectRelease(operator, "1");
    });
  },
};

/** A deployer lacks the grant for a name, or an admin gives another stack a name that is in use. */
const claimName: Verb = {
  name: "claim-other-name",
  theme: "routes",
  weight: (situation) => atRest(situation, 4),
  async run(first) {
    const turn = await settled(first);
    const { operator, random, stack, state, user } = turn;
    const used = teams
      .filter((team) => team.stack !== stack)
      .flatMap((team) => state.servicesOf(team.stack))
      .flatMap(({ Spec }) => Spec.Labels?.["shoal.http"]?.match(/^[^/:]+/) ?? []);
    const host = pickOne(turn, user === "root" ? used : [...used, "ungranted.test"]);
    const { domain } = turn.book.team;
    const route = random.pick([
      `--label shoal.http=${host}:80`,
      `--label shoal.http=${host.toUpperCase()}/other:80`,
      `--label shoal.http=other.${domain}:80 --label shoal.http.redirect=${host}`,
    ]);
    const name = `${stack}_claim`;
    const flags = [
      `--detach --no-resolve-image --name ${name} --label com.docker.stack.namespace=${stack}`,
      `--replicas 0 --limit-memory ${memoryLimitBytes} --constraint node.role==worker ${route}`,
    ];
    const line = `shoal service create ${flags.join(" ")} ${images.server} /server idle`;
    const { code, err } = await operator.run(user, line);
    if (code !== 0) return confirm(err.includes(host), "a refusal does not name the host", err);
    await operator.run("root", `shoal service rm ${name}`);
    throw new BrokenPromise("routes", "a stack got a host name that is not its own", line);
  },
};

export const routeVerbs: readonly Verb[] = [
  protectRoute,
  shareRequests,
  failCanary,
  failUpdate,
  claimName,
];
