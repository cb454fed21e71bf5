/** The verbs for the proxies themselves: their reports, certificates and settings, and their crash. */
import { confirm, outputOf } from "../judges/commands.ts";
import { findWrongPage, servingMsMax, visit } from "../judges/entry-nodes.ts";
import { addresses, findRoutes } from "../judges/routes.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import { replicasOf } from "../state.ts";
import { expectPage, sitePage, withSite } from "./routes.ts";
import { atRest, pickOne, type Situation, settled, type Verb, when } from "./verb.ts";

/** Returns the stack's addresses that exactly one service with tasks answers. */
function listServed({ state, book }: Situation) {
  const specs = state.servicesOf(book.team.stack).map(({ Spec }) => Spec);
  return addresses.flatMap((address) => {
    const [route, other] = findRoutes(specs, address);
    const service = route?.answer.startsWith("200") ? state.service(route.service) : undefined;
    const isServed = service !== undefined && other === undefined && replicasOf(service) > 0;
    return isServed ? [{ address, name: service.Spec.Name }] : [];
  });
}

const isServing = (situation: Situation) =>
  situation.operator.isSettled && listServed(situation).length > 0;

const readRoutes: Verb = {
  name: "read-routes",
  theme: "routes",
  needsRealNodes: true,
  weight: (situation) => when(isServing(situation), 6),
  async run(turn) {
    const { operator, random, state, user } = turn;
    const { address, name } = pickOne(turn, listServed(turn));
    const format = random.pick(["", " --format json"]);
    const listed = await outputOf(operator, user, `shoal http ls${format}`);
    confirm(listed.includes(address.host), "a route is not listed", listed);
    const foreign = addresses.find(
      ({ stack, host }) => stack !== turn.stack && listed.includes(host),
    );
    if (user !== "root" && foreign !== undefined)
      throw new BrokenPromise("isolation", "a deployer sees a route of another stack", listed);
    const nodes = await outputOf(operator, "root", "shoal http nodes");
    const isListed = state.nodes.every(({ Description }) => nodes.includes(Description.Hostname));
    confirm(isListed, "an entry node is not listed", nodes);
    // The requests of the other clients soon push it out of the last lines, so it is sent again.
    const path = address.path.replace("/name", `/${random.below(1_000_000)}/name`);
    const findUnlogged = async () => {
      await visit(operator, random.pick(operator.nodes), { ...address, path });
      const logs = await outputOf(operator, user, `shoal http logs --tail 200 ${name}`);
      return logs.includes(path) ? null : `${path} is not in:\n${logs.slice(-1_000)}`;
    };
    await operator.expect("exit-code", "a request is not in the access log", findUnlogged, 15_000);
  },
};

const renew: Verb = {
  name: "renew-site-certificate",
  theme: "routes",
  needsRealNodes: true,
  weight: (situation) => when(isServing(situation), 6),
  async run(turn) {
    const { operator, random } = turn;
    const { address } = pickOne(turn, listServed(turn));
    const node = random.pick(operator.nodes);
    const before = await visit(operator, node, address);
    await outputOf(operator, "root", `shoal http renew ${random.pick([address.host, "--all"])}`);
    const findOldCertificate = async () => {
      const { serial } = await visit(operator, node, address);
      if (serial === before.serial) return `${node} still has ${serial}`;
      return await findWrongPage(operator, address, ["200"]);
    };
    const summary = "a renewed certificate does not reach all nodes";
    await operator.expect("entry-nodes", summary, findOldCertificate, servingMsMax);
  },
};

interface SettingChange {
  readonly flags: string;
  readonly undo: string;
  /** True if the routes are served as before, so that no request may fail. */
  readonly isLive: boolean;
  check(operator: Operator): Promise<void>;
}

const expectSite = (operator: Operator) =>
  expectPage(operator, "a route is not served after a change of the settings", {}, "200 site 1");
const expectClosed = (operator: Operator, nodes?: readonly string[]) =>
  expectPage(operator, "a node that is no entry node accepts clients", {}, "0", nodes);

const settingChanges: readonly SettingChange[] = [
  { flags: "--http on", undo: "--http auto", isLive: true, check: expectSite },
  { flags: "--http off", undo: "--http auto", isLive: false, check: expectClosed },
  {
    flags: "--http-trusted-proxy-add 203.0.113.0/24",
    undo: "--http-trusted-proxy-rm 203.0.113.0/24",
    isLive: true,
    check: expectSite,
  },
  {
    flags: "--http-constraint-add node.role==worker",
    undo: "--http-constraint-rm node.role==worker",
    isLive: false,
    async check(operator) {
      await expectClosed(operator, operator.site.managers);
      await expectPage(operator, "an entry node does not serve", {}, "200", operator.site.workers);
    },
  },
  {
    flags: "--http-port 8088 --https-port 8443",
    undo: "--http-port 80 --https-port 443",
    isLive: false,
    async check(operator) {
      const summary = "the proxy does not use its new ports";
      await expectPage(operator, summary, { port: 8443 }, "200 site 1");
      const location = `https://${sitePage.host}:8443${sitePage.path}`;
      await expectPage(operator, summary, { port: 8088, isPlain: true }, `308 ${location}`);
      await expectClosed(operator);
    },
  },
];

const changeSettings: Verb = {
  name: "change-http-settings",
  theme: "routes",
  needsRealNodes: true,
  weight: (situation) => atRest(situation, 1.5),
  async run(first) {
    const turn = await settled(first);
    const { operator, random } = turn;
    const { flags, undo, isLive, check } = random.pick(settingChanges);
    await withSite(turn, [], async () => {
      if (!isLive) operator.requests.routes.suspend();
      await outputOf(operator, "root", `shoal swarm update ${flags}`);
      try {
        await check(operator);
      } finally {
        const findError = async () => {
          const { code, err } = await operator.run("root", `shoal swarm update ${undo}`);
          return code === 0 ? null : err;
        };
        await operator.expect("valid-commands", "a setting cannot be undone", findError, 10_000);
      }
      await expectSite(operator);
    });
  },
};

const killProxy: Verb = {
  name: "kill-proxy",
  theme: "routes",
  needsRealNodes: true,
  weight: (situation) => when(isServing(situation), 4),
  async run({ operator, random }) {
    const node = random.pick(operator.healthyNodes);
    operator.requests.routes.suspend();
    operator.isSettled = false;
    operator.note(`# The HTTP proxy of ${node} is killed.`);
    await operator.site.killProxy(node);
  },
};

export const proxyVerbs: readonly Verb[] = [readRoutes, renew, changeSettings, killProxy];
