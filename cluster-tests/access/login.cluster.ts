/**
 * Tests logins with OpenID Connect on three managers and a worker: a pipeline with a stand-in for
 * GitHub, and people in Chromium with two independent providers. The tests of a suite build on each other.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { IssuerJson } from "../../src/features/login/model/issuer-json.ts";
import {
  type GitHubTokens,
  startGitHubTokens,
} from "../../src/features/login/testing/github-tokens.ts";
import { hasGlewlwyd, startGlewlwyd } from "../../src/features/login/testing/glewlwyd.ts";
import { startNodeProvider } from "../../src/features/login/testing/node-provider.ts";
import {
  type AccountName,
  accounts,
  client,
  type ProviderOptions,
  type TestProvider,
} from "../../src/features/login/testing/provider.ts";
import type { Browser } from "../lib/browser.ts";
import { isLong, type Outcome } from "../lib/command.ts";
import { DashboardPage, hasBrowser } from "../lib/dashboard-page.ts";
import { HttpSites } from "../lib/http-site.ts";
import { dashboardName, Logins, type Terminal } from "../lib/logins.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("login", 3, 1);
const logins = new Logins(swarm);
const sites = new HttpSites(swarm);
const shoal = (command: string) => logins.shoal(...command.split(" "));
const dashboard = `https://${dashboardName}`;
const { email } = accounts.ann;

beforeAll(async () => {
  await sites.create("wiki", "--constraint", "node.role==worker");
  await logins.open();
  sites.addresses = [logins.entryAddress];
  await sites.served(dashboardName);
});

async function expectSuccess(pending: Promise<Outcome>): Promise<string> {
  const { code, out, err } = await pending;
  expect(code, err).toBe(0);
  return out;
}

/** Deploys a stack with each CLI, and checks that the audit log and the revisions name who did. */
async function deployAs(terminal: Terminal, user: string, name: string): Promise<void> {
  for (const cli of ["docker", "shoal"] as const) {
    const service = `{image: busybox, environment: [CLI=${cli}], deploy: {replicas: 0}}`;
    const file = await logins.write("stack.yml", `services: {web: ${service}}`);
    const flags = ["-d", "--resolve-image", "never", "-c", file];
    await expectSuccess(terminal[cli]("stack", "deploy", ...flags, user));
  }
  const history = await shoal(`stack history --format {{.User}} ${user}`);
  expect(new Set(history.split("\n"))).toEqual(new Set([`${user} (${name})`]));
  const Identity = expect.objectContaining({ Name: name });
  const entry = { User: user, Identity, Verb: "create", Object: `${user}_web`, Result: "allowed" };
  await expect.poll(() => logins.readAudit()).toContainEqual(expect.objectContaining(entry));
  const other = await terminal.docker("service", "rm", "wiki");
  expect(other).toMatchObject({ code: 1, err: expect.stringContaining("wiki") });
}

async function expectDenial(name: string, missing: RegExp): Promise<void> {
  const Identity = expect.objectContaining({ Name: name });
  const entry = { Identity, Result: "denied", Missing: expect.stringMatching(missing) };
  await expect.poll(() => logins.readAudit()).toContainEqual(expect.objectContaining(entry));
}

describe("a pipeline", () => {
  const rule = "github:repository_id=42,ref=refs/heads/main";
  let github: GitHubTokens;
  let issuer: IssuerJson;
  let caPath: string;
  beforeAll(async () => {
    github = await startGitHubTokens(logins.hostAddress);
    caPath = await logins.write("github.pem", github.caPem);
    await shoal(`issuer add github ${github.url} --ca ${caPath}`);
    await shoal("user create shop --role deployer --stack shop");
    await shoal(`user update shop --trust-add ${rule}`);
    [issuer] = JSON.parse(await shoal("issuer inspect github"));
  });
  afterAll(() => github.stop());

  async function logIn(variables: Record<string, string>, fingerprint = issuer.CAFingerprint) {
    const terminal = logins.createTerminal({ ...variables, SSL_CERT_FILE: caPath });
    const manager = logins.addresses.get(await logins.findLeader()) ?? "";
    const args = ["login", "--ca", fingerprint, "--user", "shop", manager];
    return { terminal, ...(await terminal.shoal(...args)) };
  }

  test("of GitHub deploys without a secret, and is named", async () => {
    const { terminal, out, err } = await logIn(github.createJob());
    expect(out, err).toContain("Logged in as shop (acme/shop)");
    expect(github.audiences).toEqual([issuer.Audience]);
    await deployAs(terminal, "shop", "acme/shop");
  });

  test("is refused on another branch, and requests no token for another swarm", async () => {
    expect(await logIn(github.createJob({ ref: "refs/pull/7/merge" }))).toMatchObject({ code: 1 });
    await expectDenial("acme/shop", /^claim ref .*refs\/pull\/7\/merge/);
    const count = github.audiences.length;
    expect((await logIn(github.createJob(), `sha256:${"0".repeat(64)}`)).err).toContain(
      "does not have the fingerprint",
    );
    expect(github.audiences).toHaveLength(count);
  });

  test("is refused with a bad token", async () => {
    const aud = issuer.Audience;
    const used = github.sign({ aud });
    expect(await logIn({ SHOAL_ID_TOKEN: used })).toMatchObject({ code: 0 });
    for (const [token, reason] of [
      [used, /token.* used/],
      [github.sign({ aud }, { alg: "none" }), /public-key algorithm/],
      [github.sign({ aud }, { alg: "HS256" }), /public-key algorithm/],
      [github.sign({ aud, iss: `${github.url}/other` }), /not one of the swarm's issuers/],
      [github.sign({ aud: "shoal:other" }), /claim aud/],
      [github.sign({ aud, exp: Math.floor(Date.now() / 1000) - 61 }), /expired/],
      [github.sign({ aud, workflow: "x".repeat(16 * 1024) }), /exceeds 16384 bytes/],
    ] as const) {
      const refusal = { code: 1, err: expect.stringMatching(reason) };
      expect(await logIn({ SHOAL_ID_TOKEN: token })).toMatchObject(refusal);
    }
  });

  test("logs in with a new key, and keeps access without GitHub until its rule is removed", async () => {
    const old = github.sign({ aud: issuer.Audience });
    await github.rotateKey();
    const { terminal, code, err } = await logIn(github.createJob());
    expect(code, err).toBe(0);
    expect((await logIn({ SHOAL_ID_TOKEN: old })).err).toContain("no key of the token's issuer");
    await github.stop();
    expect(await expectSuccess(terminal.docker("service", "ls"))).toContain("shop_web");
    await shoal(`user update shop --trust-rm ${rule}`);
    expect(await terminal.docker("service", "ls")).toMatchObject({ code: 1, out: "" });
  });
});

describe.skipIf(!hasBrowser)("a person at oidc-provider", () => {
  testPeople("corp", startNodeProvider);
});

describe.skipIf(!isLong || !hasBrowser || !hasGlewlwyd)("a person at Glewlwyd", () => {
  testPeople("glewlwyd", startGlewlwyd);
});

function testPeople(issuer: string, start: (options: ProviderOptions) => Promise<TestProvider>) {
  const user = `${issuer}-developers`;
  const sitePage = "https://wiki.test/headers?page=1";
  let provider: TestProvider;
  let browser: Browser;
  let page: DashboardPage;

  beforeAll(async () => {
    const redirectUris = [`${dashboard}/login/callback`];
    provider = await start({ address: logins.hostAddress, redirectUris });
    await shoal(`secret create ${issuer} ${await logins.write("secret", `${client.secret}\n`)}`);
    const caPath = await logins.write("provider.pem", provider.caPem);
    const flags = `--client-id ${client.id} --secret ${issuer} --ca ${caPath}`;
    await shoal(`issuer add ${issuer} ${provider.url} ${flags}`);
    await shoal(`user create ${user} --role deployer --stack ${user}`);
    await shoal(`user update ${user} --trust-add ${issuer}:groups=developers`);
    await shoal(`service update -d --label-add shoal.http.login=${issuer}:groups=staff wiki`);
    await sites.served("wiki.test", 401);
    browser = await logins.openBrowser();
    page = new DashboardPage(browser);
  });
  afterAll(async () => {
    await browser.close();
    await provider.stop();
    await shoal("service update -d --label-rm shoal.http.login wiki");
    await shoal(`issuer rm ${issuer}`);
    await sites.served("wiki.test");
  });

  /** `meanwhile` runs while the browser shows the provider's form. */
  async function signIn(account: AccountName, meanwhile?: () => Promise<unknown>): Promise<void> {
    await browser.until(`document.querySelector("[name=password]") !== null`);
    await meanwhile?.();
    await provider.signIn(browser, account);
  }

  async function signInToDashboard(account: AccountName, meanwhile?: () => Promise<unknown>) {
    await browser.goto(dashboard);
    await browser.click(`Sign in with ${issuer}`);
    await signIn(account, meanwhile);
  }

  async function signInToSite(account: AccountName, meanwhile?: () => Promise<unknown>) {
    await browser.goto(sitePage);
    await signIn(account, meanwhile);
  }

  async function signInToTerminal(meanwhile?: () => Promise<unknown>): Promise<Terminal> {
    const terminal = logins.createTerminal();
    const { link, code, outcome } = await terminal.startLogin("--user", user, dashboardName);
    await browser.goto(link);
    await signIn("ann", meanwhile);
    await page.expectText("main", code);
    await page.checkLayout(`${issuer}-confirm`);
    await browser.click(`Confirm, and log in as ${user}`);
    await browser.untilShown("You can close this page.");
    expect(await expectSuccess(outcome)).toContain(`Logged in as ${user} (${email})`);
    await expectSuccess(terminal.docker("service", "ls"));
    return terminal;
  }

  const expectDashboard = () => browser.untilShown(`${email} as ${user} (deployer)`);

  async function expectSite(): Promise<void> {
    await page.expectText("body", '"headers":');
    const { url, headers } = JSON.parse(await page.readText("pre"));
    expect(url).toBe("/headers?page=1");
    expect(headers["x-forwarded-email"]).toBe(email);
    expect(JSON.stringify(headers)).not.toContain("shoal-login");
  }

  async function expectStillSignedIn(): Promise<void> {
    await browser.goto(dashboard);
    await expectDashboard();
    await browser.goto(sitePage);
    await expectSite();
  }

  test("signs in to the dashboard with the right group", async () => {
    await browser.goto(dashboard);
    await browser.untilShown(`Sign in with ${issuer}`);
    await page.checkLayout(`${issuer}-sign-in`);
    await signInToDashboard("bob");
    await page.expectText("h1", "Login refused");
    await page.checkLayout(`${issuer}-dashboard-refusal`);
    await expectDenial(accounts.bob.email, new RegExp(`${issuer}:groups=developers.*guests`));
    await browser.click("Use another account");
    await signIn("ann");
    await expectDashboard();
    await page.checkLayout(`${issuer}-dashboard`);
  });

  test("signs in to a site with the right group, whose task gets the address and no cookie", async () => {
    await signInToSite("bob");
    await page.expectText("h1", "Login refused");
    await page.checkLayout(`${issuer}-site-refusal`);
    await expectDenial(accounts.bob.email, new RegExp(`${issuer}:groups=staff.*guests`));
    await signInToSite("ann");
    await expectSite();
    const forged = `document.cookie = "theme=dark";
      fetch("/headers", { headers: { "x-forwarded-email": "root@corp.test" } })
        .then((response) => response.json())`;
    const headers = { cookie: "theme=dark", "x-forwarded-email": email };
    expect(await browser.evaluate(forged)).toMatchObject({ headers });
  });

  test("gets a context for the Docker CLI, and is named in the audit log and the revisions", async () => {
    await deployAs(await signInToTerminal(), user, email);
  });

  test("chooses among the users that match, where an address counts only if it is verified", async () => {
    await shoal(`user create ${issuer}-owner --role viewer --trust ${issuer}:email=${email}`);
    onTestFinished(async () => void (await shoal(`user rm ${issuer}-owner`)));
    await browser.clearCookies();
    await signInToDashboard("eve");
    await page.expectText("h1", "Login refused");
    await signInToDashboard("ann");
    await page.expectText("h1", "Choose a user");
    await page.checkLayout(`${issuer}-choice`);
    await browser.click(`Continue as ${issuer}-owner`);
    await browser.untilShown(`${email} as ${issuer}-owner (viewer)`);
  });

  test("signs in while the provider replaces its key", async () => {
    await browser.clearCookies();
    await signInToDashboard("ann", provider.rotateKey);
    await expectDashboard();
    await signInToSite("ann", provider.rotateKey);
    await expectSite();
    await signInToTerminal(provider.rotateKey);
  });

  test("signs in while the leader loses power, and keeps access without the provider", async () => {
    const terminal = await signInToTerminal(async () => onTestFinished(await logins.killLeader()));
    await expectStillSignedIn();
    await browser.clearCookies();
    await signInToDashboard("ann");
    await expectDashboard();
    await signInToSite("ann");
    await expectSite();

    await provider.stop();
    expect(await expectSuccess(terminal.docker("service", "ls"))).toContain(`${user}_web`);
    await expectStillSignedIn();
    await browser.clearCookies();
    await browser.goto(await shoal("dashboard"));
    await page.expectText("header .chip", "(admin)");
  });
}
