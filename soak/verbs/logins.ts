/** The verbs for logins with OpenID Connect: of a pipeline, and of the visitors to a site. */
import { type AccountName, client } from "../../src/features/login/testing/provider.ts";
import type { HttpsServer } from "../../src/features/login/testing/test-ca.ts";
import { confirm, outputOf } from "../judges/commands.ts";
import { servingMsMax, visit } from "../judges/entry-nodes.ts";
import { requireRefusal } from "../judges/logins.ts";
import { settle } from "../judges/settle.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import type { Page } from "../site.ts";
import { expectPage, sitePage, updateSite, withSite } from "./routes.ts";
import { atRest, settled, type Turn, type Verb, when } from "./verb.ts";

const rule = "github:repository_id=42,ref=refs/heads/main";

async function addIssuer(operator: Operator, name: string, provider: HttpsServer, flags = "") {
  const ca = operator.site.provideFile(provider.caPem);
  await outputOf(operator, "root", `shoal issuer add --ca ${ca} ${flags} ${name} ${provider.url}`);
}

/** A third of the time it is the leader's. */
async function restartManager({ operator, random }: Turn): Promise<void> {
  const node = random.pick(operator.site.managers);
  operator.disturb();
  operator.note(`# The daemon of ${node} is killed, and its supervisor starts it again.`);
  await operator.site.restartDaemon(node);
  await settle(operator);
}

const logInPipeline: Verb = {
  name: "log-in-pipeline",
  theme: "previews",
  needsRealNodes: true,
  weight: (situation) => when(situation.book.team.user !== "root", atRest(situation, 3)),
  async run(first) {
    const turn = await settled(first);
    const { operator, random, book } = turn;
    const [{ site }, { user }] = [operator, book.team];
    const { github, addresses } = await site.openProviders();
    const home = await site.provideFolder("pipeline", {});
    const computer = {
      DOCKER_HOST: "",
      DOCKER_CONFIG: home,
      SSL_CERT_FILE: site.provideFile(github.caPem),
    };
    await addIssuer(operator, "github", github);
    try {
      await outputOf(operator, "root", `shoal user update --trust-add ${rule} ${user}`);
      const inspected = await outputOf(
        operator,
        "root",
        "shoal issuer inspect --format '{{.CAFingerprint}} {{.Audience}}' github",
      );
      const [fingerprint, aud] = inspected.split(" ");
      const logIn = (variables: Record<string, string>) =>
        operator.run(
          "root",
          `shoal login --ca ${fingerprint} ${addresses.get(operator.manager())}`,
          {
            env: { ...computer, ...variables },
          },
        );
      const whoami = () => operator.run("root", "shoal whoami", { env: computer });
      const branch = await logIn(github.createJob({ ref: "refs/heads/other" }));
      requireRefusal(branch, /claim ref does not match/, "a token of another branch is admitted");
      if (random.chance(500)) await github.rotateKey();
      const token = { SHOAL_ID_TOKEN: github.sign({ aud }) };
      const { code, err } = await logIn(token);
      if (code !== 0) throw new BrokenPromise("valid-commands", "a pipeline cannot log in", err);
      if (random.chance(400)) await restartManager(turn);
      requireRefusal(await logIn(token), /already been used/, "a token is admitted twice");
      const { out } = await whoami();
      confirm(out.includes(user) && out.includes("acme/shop"), "a login lacks its user", out);
      const ending = random.pick([
        `shoal user update --trust-rm ${rule} ${user}`,
        "shoal issuer rm github",
      ]);
      await outputOf(operator, "root", ending);
      requireRefusal(await whoami(), /has been revoked/, "a login outlasts its rule or issuer");
    } finally {
      await operator.run("root", `shoal user update --trust-rm ${rule} ${user}`);
      await operator.run("root", "shoal issuer rm github");
    }
    confirm((await outputOf(operator, "root", "shoal issuer ls -q")) === "", "an issuer remains");
  },
};

/** Follows the redirects of a login, each through another node. Returns the last page and the site's cookies. */
async function signIn({ operator, random }: Turn, account: AccountName) {
  const { people } = await operator.site.openProviders();
  const cookies = new Map<string, string[]>();
  let url = new URL(`https://${sitePage.host}/echo`);
  let page: Page | null = null;
  for (let count = 0; count < 10 && (page === null || page.headers["location"]); count++) {
    if (url.origin === people.url) url = await people.signInOverHttp(url, account);
    const { host, pathname, search } = url;
    const headers = { accept: "text/html", cookie: (cookies.get(host) ?? []).join("; ") };
    page = await visit(operator, random.pick(operator.nodes), {
      host,
      path: pathname + search,
      headers,
    });
    const cookie = page.headers["set-cookie"]?.split(";")[0];
    if (cookie !== undefined) cookies.set(host, [...(cookies.get(host) ?? []), cookie]);
    url = new URL(page.headers["location"] ?? "", url);
  }
  return { page, cookie: (cookies.get(sitePage.host) ?? []).join("; ") };
}

async function checkVisitors(turn: Turn): Promise<void> {
  const { operator, random } = turn;
  await updateSite(operator, "--label-add shoal.http.login=corp:groups=staff");
  await expectPage(operator, "a site asks for no login", {}, "401");
  const info = { host: "swarm.test", path: "/login/info" };
  await expectPage(operator, "the pages of logins are not served", info, "200");
  const guest = await signIn(turn, "bob");
  if (guest.page?.status !== 403 || !guest.page.body.includes("No rule")) {
    throw new BrokenPromise(
      "logins",
      "a site does not refuse a stranger",
      JSON.stringify(guest.page),
    );
  }
  const { page, cookie } = await signIn(turn, "ann");
  const isServed =
    page?.body.includes("x-forwarded-email: ann@corp.test") && !page.body.includes("__Host");
  confirm(isServed === true, "a visitor who has signed in is not served", JSON.stringify(page));
  if (random.chance(400)) await restartManager(turn);
  await outputOf(operator, "root", "shoal issuer update --scope email,groups corp");
  await expectPage(
    operator,
    "an entry node refuses a visitor's cookie",
    { headers: { cookie } },
    "200",
  );
  const endsRule = random.chance(500);
  if (endsRule) await updateSite(operator, "--label-add shoal.http.login=corp:groups=guests");
  else await outputOf(operator, "root", "shoal issuer rm corp");
  const findAdmitting = async () => {
    for (const node of operator.nodes) {
      const { status } = await visit(operator, node, { ...sitePage, headers: { cookie } });
      if (status !== (endsRule ? 401 : 503)) return `${node} answers ${status}`;
    }
    return null;
  };
  await operator.expect(
    "logins",
    "a cookie outlasts its rule or issuer",
    findAdmitting,
    servingMsMax,
  );
}

const protectSite: Verb = {
  name: "protect-site",
  theme: "previews",
  needsRealNodes: true,
  weight: (situation) => when(situation.operator.themes.has("routes"), atRest(situation, 2)),
  async run(first) {
    const turn = await settled(first);
    const { operator } = turn;
    const { people } = await operator.site.openProviders();
    await outputOf(operator, "root", "shoal secret create oidc_client -", { input: client.secret });
    try {
      await addIssuer(operator, "corp", people, `--client-id ${client.id} --secret oidc_client`);
      await outputOf(operator, "root", "shoal swarm update --http-dashboard swarm.test");
      await withSite(turn, [], () => checkVisitors(turn));
    } finally {
      await operator.run("root", "shoal issuer rm corp");
      await operator.must("root", "shoal secret rm oidc_client");
      await operator.must("root", "shoal swarm update --http-dashboard ''");
    }
  },
};

export const loginVerbs: readonly Verb[] = [logInPipeline, protectSite];
