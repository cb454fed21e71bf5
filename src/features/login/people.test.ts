import { expect, onTestFinished, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { aService } from "../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import { toProxyService } from "../http/control/routes.ts";
import { routedSpec } from "../http/control/testing/route-fixture.ts";
import { deriveCookieKey, signSiteCookie } from "../http/node/login-cookie.ts";
import {
  dashboardOrigin,
  openLoginSwarm,
  TestBrowser,
  type Visited,
} from "./testing/login-swarm.ts";
import { startNodeProvider } from "./testing/node-provider.ts";
import { type AccountName, client as registration } from "./testing/provider.ts";

const clientFlags = `--client-id ${registration.id} --secret oidc_client`;
const staff = { "shoal.http.login": "corp:groups=staff" };

async function setUp() {
  const redirectUris = [`${dashboardOrigin}/login/callback`];
  const [swarm, provider] = await Promise.all([
    openLoginSwarm(),
    startNodeProvider({ redirectUris }),
  ]);
  onTestFinished(() => provider.stop());
  await swarm.must("secret create oidc_client -", `${registration.secret}\r\n`);
  await swarm.addIssuer("corp", provider, clientFlags);
  await swarm.must(
    "user create developers --role deployer --stack shop --trust corp:groups=developers",
  );
  swarm.proposer.commit([
    insertRow(
      "services",
      aService("web", { spec: routedSpec("shop_web", "shop.test:80,*.pr.test:80", staff) }),
    ),
    insertRow(
      "services",
      aService("blog", { spec: routedSpec("blog_web", "blog.test:80,b.pr.test:80") }),
    ),
  ]);
  const browser = new TestBrowser(swarm);
  /** Returns the address to which the provider sends the browser back. */
  const authorize = async (link: string, account: AccountName | null = "ann") =>
    await provider.signInOverHttp((await browser.open(link)).location, account);
  const signIn = async (link: string, account?: AccountName | null) =>
    await browser.open(await authorize(link, account));
  /** Returns the address with the code for a site. */
  const visitSite = async (host = "shop.test", path = "/", account?: AccountName) => {
    const query = new URLSearchParams({ service: "web", return: path });
    return await signIn(
      (await browser.open(`https://${host}/.shoal/login?${query}`)).location,
      account,
    );
  };
  /** Does what the dashboard's page does with a link, and returns a function that asks who is signed in. */
  const openDashboard = async ({ location }: Visited) => {
    const { headers } = await browser.open(
      "/sign-in",
      new URL(location).hash.slice(1).split("/")[0],
    );
    const token = { "shoal-token": headers["shoal-token"] ?? "" };
    return async () =>
      JSON.parse((await browser.open("/api/shoal/v1/whoami", undefined, token)).body);
  };
  const fingerprint = await swarm.must("issuer inspect --format {{.CAFingerprint}} corp");
  const command = `login --ca ${fingerprint} ${swarm.address}`;
  return { swarm, provider, browser, authorize, signIn, visitSite, openDashboard, command };
}

test("a person signs in to the dashboard for 12 hours, and returns to the view", async () => {
  const { swarm, browser, signIn, openDashboard } = await setUp();
  const info = JSON.parse((await browser.open("/login/info")).body);
  expect(info).toMatchObject({ Issuers: ["corp"], URL: `${dashboardOrigin}/login` });
  const page = await signIn("/login?issuer=corp&view=/services/web");
  expect(page.location).toMatch(/^https:\/\/swarm.test\/#[^/]+\/services\/web$/);
  const whoami = await openDashboard(page);
  const Identity = { Issuer: "corp", Subject: "ann", Name: "ann@corp.test" };
  expect(await whoami()).toMatchObject({ Name: "developers", Role: "deployer", Identity });
  expect(swarm.audit.at(-1)).toMatchObject({
    User: "developers",
    Kind: "dashboard",
    Source: "192.0.2.7",
    Identity,
  });
  swarm.skip(11.9 * 3_600_000);
  expect(await whoami()).toMatchObject({ Name: "developers" });
  await swarm.must("user update developers --trust-rm corp:groups=developers");
  expect((await whoami()).message).toContain("this login has been revoked");
});

test("the CLI gets a context once the person has confirmed its code", async () => {
  const { swarm, browser, signIn, command } = await setUp();
  const client = swarm.createClient();
  let page: Visited | undefined;
  const { code, out, err } = await client.run(command, {}, async (link) => {
    page = await signIn(link);
    expect(swarm.store.view().table("logins").size).toBe(0);
    expect((await new TestBrowser(swarm).click(page, "developers")).status).toBe(403);
    for (const _ of [1, 2])
      expect((await browser.click(page, "developers")).body).toContain("Confirmed");
  });
  expect({ code, out }).toEqual({
    code: 0,
    out: expect.stringContaining("developers (ann@corp.test)"),
  });
  expect(page?.body).toContain(`class="code">${/code is ([A-Z]{4}-[A-Z]{4})/.exec(err)?.[1]}<`);
  expect((await client.run("whoami")).out).toContain("ann@corp.test at corp");
  swarm.skip(12 * 3_600_000);
  expect((await client.run("whoami")).err).toContain("this login expired");
});

test("a person whom several users admit chooses one, unless --user has", async () => {
  const { swarm, browser, signIn, openDashboard, command } = await setUp();
  await swarm.must("user create ops --role admin --trust corp:email=ann@corp.test");
  const choice = await signIn("/login");
  expect(await (await openDashboard(await browser.click(choice, "ops")))()).toMatchObject({
    Role: "admin",
  });
  expect((await browser.click(choice, "ops")).body).toContain("has already been used");
  await swarm.must("user revoke developers");
  expect((await browser.click(choice, "developers")).body).toContain("has just been changed");
  const { out } = await swarm.createClient().run(`${command} --user ops`, {}, async (link) => {
    const page = await signIn(link);
    expect(page.body).not.toContain("developers");
    await browser.click(page, "ops");
  });
  expect(out).toContain("Logged in as ops");
});

test.each<[AccountName | null, string]>([
  ["bob", 'claim groups of corp:groups=developers (the token has "guests")'],
  ["eve", 'claim email_verified of corp:email=ann@corp.test (the token has "false")'],
  [null, 'consent of the provider, which answered "access_denied"'],
])("the account %s is refused, and the audit log says why", async (account, missing) => {
  const { swarm, signIn } = await setUp();
  await swarm.must("user create ops --role admin --trust corp:email=ann@corp.test");
  const entries = swarm.proposer.entries.length;
  const page = await signIn("/login", account);
  expect(page).toMatchObject({ status: 403, body: expect.stringContaining("Login refused") });
  expect(page.body.includes("Use another account")).toBe(account !== null);
  expect(swarm.audit.at(-1)).toMatchObject({
    Result: "denied",
    Missing: expect.stringContaining(missing),
  });
  expect(swarm.audit.at(-1)?.Identity?.Name).not.toBe("ann@corp.test");
  expect(swarm.proposer.entries.length).toBe(entries);
});

test("the provider's redirect works once, in time, and only in the browser that has started", async () => {
  const { swarm, browser, authorize } = await setUp();
  const [first, second, third] = [
    await authorize("/login"),
    await authorize("/login"),
    await authorize("/login"),
  ];
  expect((await new TestBrowser(swarm).open(first)).body).toContain("not started in this browser");
  const swapped = new URL(second);
  swapped.searchParams.set("state", first.searchParams.get("state") ?? "");
  expect((await browser.open(swapped)).body).toContain("invalid_grant");
  expect((await browser.open(first)).status).toBe(303);
  expect((await browser.open(first)).body).toContain("invalid_grant");
  swarm.skip(600_000);
  expect((await browser.open(third)).body).toContain("It took too long");
});

test("a login continues after the swarm has had no leader, and after the provider's key has changed", async () => {
  const { swarm, provider, browser, authorize, signIn } = await setUp();
  await signIn("/login");
  const callback = await authorize("/login");
  await provider.rotateKey();
  swarm.proposer.unavailable = true;
  expect((await browser.open(callback)).status).toBe(503);
  swarm.proposer.unavailable = false;
  expect((await browser.open(callback)).status).toBe(303);
});

test("a provider that is down is named, and ends no session", async () => {
  const { provider, browser, authorize, signIn, openDashboard } = await setUp();
  const whoami = await openDashboard(await signIn("/login"));
  const callback = await authorize("/login");
  await provider.stop();
  const page = await browser.open(callback);
  expect(page).toMatchObject({
    status: 503,
    body: expect.stringContaining(`Contacting the provider ${provider.url}`),
  });
  expect(await whoami()).toMatchObject({ Name: "developers" });
});

test("a wrong client secret is named, and both advised commands repair it", async () => {
  const { swarm, signIn } = await setUp();
  await swarm.must("secret update oidc_client -", "wrong");
  expect((await signIn("/login")).body).toContain(
    "does not accept the swarm&#39;s client ID or client secret",
  );
  expect((await swarm.admin("secret update oidc_client -", "two\nlines")).err).toContain(
    "only the client secret",
  );
  await swarm.must("secret create other -", registration.secret);
  expect((await swarm.admin("secret rm oidc_client")).err).toContain(
    '"shoal issuer update corp --secret OTHER"',
  );
  await swarm.must("issuer update corp --secret other");
  await swarm.must("secret rm oidc_client");
  expect((await signIn("/login")).status).toBe(303);
});

test("with several issuers, the person chooses, and a site offers only its own", async () => {
  const { swarm, provider, browser, signIn, visitSite } = await setUp();
  await swarm.addIssuer("partner", provider, clientFlags);
  const links = [...(await browser.open("/login")).body.matchAll(/<a href="([^"]+)"/g)];
  const [corp = "", partner = ""] = links.map(([, href = ""]) => href.replaceAll("&#38;", "&"));
  expect((await signIn(corp)).status).toBe(303);
  expect((await signIn(partner)).status).toBe(403);
  expect((await visitSite()).location).toContain("https://shop.test/.shoal/login?code=");
});

test.each(["shop.test", "a.pr.test"])(
  "%s sets a cookie for itself alone, for a code that works once",
  async (host) => {
    const { swarm, browser, visitSite } = await setUp();
    const { location } = await visitSite(host, "/cart?id=1");
    expect((await new TestBrowser(swarm).open(location)).status).toBe(403);
    const page = await browser.open(location);
    expect(page.location).toBe(`https://${host}/cart?id=1`);
    const key = deriveCookieKey(
      present(toProxyService(swarm.store.view(), "web")?.login?.site, "a login"),
    );
    const value = browser.cookies.get(host)?.get(key.name) ?? "";
    expect(value).toBe(
      signSiteCookie(key, host, "ann@corp.test", Number.parseInt(value, 10) * 1000),
    );
    expect(page.headers["set-cookie"]).toEqual([
      `${key.name}=${value}; Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age=43200`,
    ]);
    expect(swarm.audit.at(-1)).toMatchObject({
      Kind: "site",
      Object: host,
      Stack: "shop",
      Identity: { Subject: "ann" },
    });
    expect((await browser.open(location)).body).toContain("has already been used");
  },
);

test("a code does not work on another host, or after the rules have changed", async () => {
  const { swarm, browser, visitSite } = await setUp();
  const { location } = await visitSite();
  browser.cookies.set("a.pr.test", new Map(browser.cookies.get("shop.test")));
  expect((await browser.open(location.replace("shop.test", "a.pr.test"))).body).toContain(
    "another site",
  );
  const service = present(swarm.store.view().table("services").get("web"), "the service");
  const labels = { ...service.spec.labels, "shoal.http.login": "corp:groups=admins" };
  swarm.proposer.commit([updateRow("services", service, { spec: { ...service.spec, labels } })]);
  expect((await browser.open(location)).body).toContain("earlier rules");
  expect((await visitSite()).body).toContain("No rule of this site admits ann@corp.test");
});

test.each([
  ["evil.test", "web"],
  ["blog.test", "web"],
  ["blog.test", "blog"],
  ["b.pr.test", "web"],
  ["a.b.pr.test", "web"],
  ["swarm.test", "web"],
])("no login returns to %s for the service %s", async (site, service) => {
  const { browser } = await setUp();
  const query = new URLSearchParams({ site, service, return: "/", browser: "a".repeat(22) });
  expect(await browser.open(`/login?${query}`)).toMatchObject({ status: 404, location: "" });
});

test("the path to return to cannot leave the site", async () => {
  const { browser, visitSite } = await setUp();
  const long = `/a?${"b".repeat(800)}`;
  const paths = [
    "//evil.test/",
    "/\\evil.test",
    "@evil.test",
    "https://evil.test",
    "/a\r\nb",
    "/.shoal/login",
    long,
  ];
  const reached: string[] = [];
  for (const path of paths) {
    reached.push((await browser.open((await visitSite("shop.test", path)).location)).location);
  }
  const expected = ["//evil.test/", "//evil.test", "/", "/", "/ab", "/", "/a"];
  expect(reached).toEqual(expected.map((path) => `https://shop.test${path}`));
});

test("the text of a request stays text in a page", async () => {
  const { browser, authorize } = await setUp();
  const callback = await authorize("/login", null);
  callback.searchParams.set("error_description", "<script>alert(1)</script>");
  const { body, headers } = await browser.open(callback);
  expect(body).toContain("&#60;script&#62;alert(1)");
  expect(headers["content-security-policy"]).toContain("default-src 'none'");
});

test.for(["Serial", "Name"])(
  "a login to the dashboard is revoked alone by its %s",
  async (field) => {
    const { swarm, signIn, openDashboard } = await setUp();
    await swarm.must("user update developers --trust-add corp:groups=guests");
    const whoami = await openDashboard(await signIn("/login"));
    const list = async () => JSON.parse(await swarm.must("user inspect developers"))[0].Logins;
    const [login] = await list();
    await signIn("/login", "bob");
    expect(await swarm.must(`user revoke developers ${login[field]}`)).toContain(login.Serial);
    expect((await whoami()).message).toContain("this login has been revoked");
    expect(await list()).toMatchObject([{ Subject: "bob" }]);
    expect(await swarm.must("user revoke developers")).not.toContain("no certificates");
  },
);

test("a claim that resembles a usual one gets a warning", async () => {
  const { swarm } = await setUp();
  const add = (claim: string) => swarm.must(`user update developers --trust-add corp:${claim}=a`);
  expect(await add("group")).toContain("Did you mean groups?");
  for (const claim of ["groups", "team", "hd"]) expect(await add(claim)).not.toContain("WARNING");
});
