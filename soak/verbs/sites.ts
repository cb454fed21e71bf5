/** The verbs for the labels that change a site's requests, and for the promises of the proxy. */
import { createDefaultCertificate } from "../../src/features/http/node/adapters/default-certificate.ts";
import { outputOf } from "../judges/commands.ts";
import { findWrongPage, servingMsMax, visit } from "../judges/entry-nodes.ts";
import { describePage } from "../judges/routes.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise, type PromiseName } from "../promises.ts";
import type { Page, Visit } from "../site.ts";
import { images } from "../stack-file.ts";
import {
  expectPage,
  expectRelease,
  passwordFile,
  sitePage,
  updateSite,
  withSite,
} from "./routes.ts";
import { atRest, settled, type Turn, type Verb } from "./verb.ts";

type Check = (turn: Turn) => Promise<void>;

/** Runs `work` while the service `site` has these labels, each of the form `KEY=VALUE` without spaces. */
async function withLabels(
  operator: Operator,
  labels: readonly string[],
  work: () => Promise<void>,
) {
  await updateSite(operator, labels.map((label) => `--label-add ${label}`).join(" "));
  await work();
  await updateSite(operator, labels.map((label) => `--label-rm ${label.split("=")[0]}`).join(" "));
}

/** Waits until the page of every node passes the test. */
async function expectOnAll(
  operator: Operator,
  summary: string,
  request: Partial<Visit>,
  isRight: (page: Page) => boolean,
): Promise<void> {
  const findProblem = async () => {
    for (const node of operator.nodes) {
      const page = await visit(operator, node, { ...sitePage, ...request });
      if (!isRight(page)) return `${node} answers ${JSON.stringify(page)}`;
    }
    return null;
  };
  await operator.expect("entry-nodes", summary, findProblem, servingMsMax);
}

/** Unlike `expectPage`, this does not wait. */
async function requirePage(
  operator: Operator,
  promise: PromiseName,
  summary: string,
  answers: string[],
) {
  const problem = await findWrongPage(operator, sitePage, answers);
  if (problem !== null) throw new BrokenPromise(promise, summary, problem);
}

/** Runs `work` while a second service, `guest`, exists with these flags. */
async function withGuest(operator: Operator, flags: string, work: () => Promise<void>) {
  const common = "--detach --no-resolve-image --name guest --stop-grace-period 1s";
  await outputOf(
    operator,
    "root",
    `shoal service create ${common} ${flags} ${images.server} /server web`,
  );
  try {
    await work();
  } finally {
    await operator.must("root", "shoal service rm guest");
  }
}

const ruleChecks: readonly Check[] = [
  async ({ operator }) => {
    const labels = [
      "shoal.http.response-headers=X-Out:1",
      "shoal.http.request-headers=X-In:2",
      "shoal.http.hsts=1h",
      "shoal.http.compress=true",
    ];
    await withLabels(operator, labels, async () => {
      const isEdited = ({ headers, body }: Page) =>
        headers["x-out"] === "1" &&
        headers["strict-transport-security"] === "max-age=3600" &&
        body.includes("x-in: 2");
      await expectOnAll(operator, "headers are not set", { path: "/echo" }, isEdited);
      const request = { path: "/echo", headers: { "accept-encoding": "gzip" } };
      const isCompressed = ({ headers }: Page) => headers["content-encoding"] === "gzip";
      await expectOnAll(operator, "a response is not compressed", request, isCompressed);
    });
  },
  async ({ operator }) => {
    await updateSite(operator, "--label-add shoal.http=site.test:80,site.test/api:80");
    const labels = [
      "shoal.http.strip-prefix=true",
      "shoal.http.redirect=/old/*->/new/*,/hidden->410",
    ];
    await withLabels(operator, labels, async () => {
      const isStripped = ({ body }: Page) => body.startsWith("GET /echo ");
      await expectOnAll(operator, "a prefix is not stripped", { path: "/api/echo" }, isStripped);
      await expectPage(operator, "a path is not redirected", { path: "/old/a" }, "307 /new/a");
      await expectPage(operator, "a path is not refused", { path: "/hidden" }, "410");
    });
    await updateSite(operator, "--label-add shoal.http=site.test:80");
  },
  async ({ operator }) => {
    await withLabels(operator, ["shoal.http.rate-limit=2/h"], () =>
      expectPage(operator, "a rate limit does not apply", {}, "429"),
    );
  },
  async ({ operator }) => {
    await withLabels(operator, ["shoal.http.unavailable-page=<p>Later</p>"], async () => {
      await updateSite(operator, "--replicas 0");
      await expectPage(operator, "a site without tasks lacks its page", {}, "503 <p>Later</p>");
      await updateSite(operator, "--replicas 2");
    });
    await expectRelease(operator, "1");
  },
  async ({ operator }) => {
    // The proxy answers the health path on every name that carries HTTP.
    const health = { path: "/.well-known/shoal/health" };
    await withLabels(operator, ["shoal.http.scheme=tcp"], () =>
      expectPage(operator, "a TCP route is not served", health, "200 1"),
    );
    await expectRelease(operator, "1");
  },
];

const loseResponse: Check = async ({ operator, random }) => {
  const path = `/pay/${random.below(1_000_000)}`;
  const page = await visit(operator, random.pick(operator.nodes), {
    ...sitePage,
    path,
    isPost: true,
  });
  if (page.status !== 502) {
    throw new BrokenPromise(
      "at-most-once",
      "a lost response does not end in 502",
      describePage(page),
    );
  }
  const expectOnce = async (promise: PromiseName, summary: string, line: string) => {
    const findProblem = async () => {
      const count =
        (await outputOf(operator, "root", line)).split(new RegExp(`${path}\\b`)).length - 1;
      if (count > 1) throw new BrokenPromise(promise, summary, `${line} has it ${count} times`);
      return count === 1 ? null : `${line} lacks ${path}`;
    };
    await operator.expect(promise, summary, findProblem, 15_000);
  };
  await expectOnce(
    "at-most-once",
    "a POST does not reach the tasks once",
    "shoal service logs site",
  );
  await expectOnce("counted", "a lost response is not logged once", "shoal http logs site");
  const findUncounted = async () => {
    const rate = await outputOf(operator, "root", "shoal http ls --format {{.Errors}} site");
    return /[1-9]/.test(rate) ? null : `the error rate is ${rate}`;
  };
  await operator.expect("counted", "a lost response is not counted", findUncounted, 15_000);
};

const restrictBadly: Check = async ({ operator, random }) => {
  const slip = random.pick(["alow=192.0.2.0/24", "basicauth=guests", "forwardauth=guest:80"]);
  const line = `shoal service update --detach --no-resolve-image --label-add shoal.http.${slip} site`;
  if ((await operator.run("root", line)).code === 0) {
    throw new BrokenPromise("restrictions", "a misspelled restriction is accepted", line);
  }
  await withLabels(
    operator,
    ["shoal.http.forward-auth=guest:80/name", "shoal.http.public=/open"],
    async () => {
      await expectPage(operator, "a route without its authentication service is open", {}, "503");
      await expectPage(operator, "a public path is closed", { path: "/open/name" }, "200 site 1");
      const status = random.pick(["200", "401"]);
      await withGuest(operator, `--label shoal.http=guest.test:80 --env STATUS=${status}`, () =>
        expectPage(operator, "an authentication service does not decide", {}, status),
      );
      await expectPage(operator, "a route without its authentication service is open", {}, "503");
    },
  );
};

const deployOddNeighbor: Check = async ({ operator, random }) => {
  const odd = "%[src];#{}$HOME\\x0a]]";
  const labels = random.pick([
    [`shoal.http.response-headers=A:${odd}`, `shoal.http.unavailable-page=<${odd.repeat(300)}`],
    ["shoal.http.scheme=passthrough"],
    ["shoal.http.scheme=https"],
    ["shoal.http.scheme=h2c", "shoal.http.auth=strangers"],
  ]);
  await outputOf(operator, "root", "shoal secret create strangers -", { input: passwordFile });
  const flags = ["shoal.http=guest.test:80", ...labels]
    .map((label) => `--label ${label}`)
    .join(" ");
  try {
    await withGuest(operator, flags, async () => {
      const findUnready = async () => {
        await requirePage(operator, "neighbors", "another service stops a site", ["200 site 1"]);
        const route = await outputOf(operator, "root", "shoal http ls guest");
        return route.includes("serving") ? null : route;
      };
      await operator.expect("entry-nodes", "a route is not served", findUnready, servingMsMax);
    });
  } finally {
    await operator.must("root", "shoal secret rm strangers");
  }
};

/** The certificate in the secret is self-signed, and lacks the site's name. */
const offerWorseCertificate: Check = async ({ operator }) => {
  const input = await createDefaultCertificate(Date.now());
  await outputOf(operator, "root", "shoal secret create worse -", { input });
  const line =
    "shoal service update --detach --no-resolve-image --label-add shoal.http.tls=worse site";
  if ((await operator.run("root", line)).code === 0) {
    const findUnreported = async () => {
      const route = await outputOf(operator, "root", "shoal http ls site");
      await requirePage(operator, "certificates", "a worse certificate is served", ["200 site 1"]);
      return route.includes("degraded") ? null : route;
    };
    await operator.expect(
      "certificates",
      "an unusable certificate is not reported",
      findUnreported,
      30_000,
    );
    await updateSite(operator, "--label-rm shoal.http.tls");
  }
  await operator.must("root", "shoal secret rm worse");
};

/** Runs some of the checks against a new service. */
async function runChecks(first: Turn, checks: readonly Check[]): Promise<void> {
  const turn = await settled(first);
  await withSite(turn, [], async () => {
    for (const check of checks.filter(() => turn.random.chance(600))) {
      await check(turn);
      await expectPage(turn.operator, "a route is not served again", {}, "200 site 1");
    }
  });
}

export const siteVerbs: readonly Verb[] = [
  {
    name: "change-site-rules",
    theme: "routes",
    needsRealNodes: true,
    weight: (situation) => atRest(situation, 3),
    run: (turn) => runChecks(turn, ruleChecks),
  },
  {
    name: "treat-site-roughly",
    theme: "routes",
    needsRealNodes: true,
    weight: (situation) => atRest(situation, 3),
    run: (turn) =>
      runChecks(turn, [loseResponse, restrictBadly, deployOddNeighbor, offerWorseCertificate]),
  },
];
