/** Runs `shoal alert` against the real API, store and access control. */
import { expect, test } from "vitest";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { after } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { HttpFixture, passwordFile } from "../../http/backend/testing/http-fixture.ts";
import { createPem } from "../../http/issuer/testing/openssl.ts";
import { createAlert } from "../detection/tracker.ts";
import type { Subject } from "../model/alert.ts";

const swarm = new HttpFixture({
  alerts: {
    notifier: () => null,
    send: async ({ url }) => {
      if (url.hostname === "down.test") throw failure("unavailable", "the connection was refused");
    },
  },
});
const url = "--url https://chat.test/TOKEN";

function raise(kind: Subject["kind"], name: string, stack: string, services: string[] = []): void {
  const describe = () => ({ summary: `${name} is sick`, cause: `cause of ${name}`, services });
  const trouble = {
    key: name,
    rule: "SwarmServiceDown",
    subject: { kind, id: name, name, stack },
    describe,
    down: services.map((Service) => {
      return { Service, Volumes: [`${Service}_data`], Sites: [], IsAsleep: false };
    }),
  } as const;
  const { proposer, clock } = swarm.access;
  proposer.commit([insertRow("alerts", createAlert(`id${name}`, trouble, clock.now()))]);
}

test.for([
  ["ops", /either --secret or --url/],
  [`ops ${url} --secret chat`, /either --secret or --url/],
  ["ops --secret chat", /secret chat does not exist; create it/],
  ["ops --secret https://a.test/TOKEN", /give a URL with --url/],
  ["ops --url smtp://ops:TOKEN@a.test", /needs --format mail/],
  [`o/ps ${url}`, /a name has/],
  [`ops ${url} --format teams`, /not one of webhook, slack/],
  [`ops ${url} --format template`, /needs --template/],
  [`ops ${url} --format slack --template {}`, /does not apply to the format slack/],
  [`ops ${url} --template {"key":"TOKEN","a":{{.Txet}}}`, /can't evaluate field Txet/],
  [`ops ${url} --min info`, /neither warning nor critical/],
  [`ops ${url} --to a@b.test`, /need --format mail/],
  ["ops --format mail --url smtp://a.test", /needs --from and --to/],
  [
    "ops --format mail --url smtp://a.test --from a@a.test --to b@b.test\nBcc:c@c.test",
    /not a mail address/,
  ],
  [`ops ${url} --title a\nb`, /one line/],
  ["ops --heartbeat https://a.test/TOKEN --stack shop", /do not apply/],
  [`ops --heartbeat https://a.test ${url}`, /conflicting options/],
] as const)("alert receiver create %j is refused", async ([words, reason]) => {
  const { code, err } = await swarm.shoal(`alert receiver create ${words}`);
  expect([code, err]).toEqual([1, expect.stringMatching(reason)]);
  expect(err).not.toContain("TOKEN");
  expect(swarm.access.store.view().table("alertReceivers").size).toBe(0);
});

test("the URL and the key are shown neither in lists nor in the audit log", async () => {
  const { out } = await swarm.shoal(`alert receiver create ops ${url}`);
  expect(out).toMatch(/^whsec_\S{44}\n$/);
  const listed = await swarm.access.call("root", "GET", "/shoal/v1/alerts/receivers");
  expect(listed.text).toContain("chat.test");
  expect(listed.text + JSON.stringify(swarm.access.audit)).not.toMatch(/TOKEN|whsec/);
  expect((await swarm.shoal(`alert receiver create OPS ${url}`)).err).toContain("already exists");
});

test("a template selects its format, and is not shown", async () => {
  const created = await swarm.shoal(`alert receiver create ops ${url} --template {"key":"SECRET"}`);
  expect(created).toMatchObject({ code: 0, out: "ops\n" });
  const { text } = await swarm.access.call("root", "GET", "/shoal/v1/alerts/receivers");
  expect(text).toContain('"Format":"template"');
  expect(text + JSON.stringify(swarm.access.audit)).not.toContain("SECRET");
});

test("a receiver's secret cannot be removed, and cannot belong to a stack", async () => {
  await swarm.createSecret("shop_chat", "https://chat.test/a", "shop");
  expect((await swarm.shoal("alert receiver create ops --secret shop_chat")).err).toContain(
    "belong to a stack",
  );
  await swarm.createSecret("chat", "https://chat.test/a\r\n");
  expect(await swarm.shoal("alert receiver create ops --format slack --secret chat")).toMatchObject(
    {
      code: 0,
      out: "ops\n",
    },
  );
  const { err } = await swarm.shoal("secret rm chat");
  await swarm.follow(/"shoal (alert receiver rm ops)"/.exec(err)?.[1] ?? err);
  expect(await swarm.shoal("secret rm chat")).toMatchObject({ code: 0 });
});

async function updateSecret(words: string, input: string) {
  const env = { DOCKER_HOST: await swarm.access.listenAs("root") };
  return await runCli(`secret update ${words}`.split(" "), env, input);
}

test("a receiver's secret gets a new URL in place, but only one that it can use", async () => {
  await swarm.createSecret("chat", "https://old.test/a");
  await swarm.shoal("alert receiver create ops --format slack --secret chat");
  expect(await updateSecret("chat -", "https://new.test/TOKEN")).toMatchObject({ code: 0 });
  const refused = await updateSecret("chat -", '"https://quoted.test/TOKEN"');
  expect(refused).toMatchObject({
    code: 1,
    err: expect.stringContaining("receiver ops could not"),
  });
  expect(refused.err).not.toContain("TOKEN");
  expect((await swarm.shoal("alert receiver ls --format {{.Host}}")).out).toBe("new.test\n");
});

test("a receiver whose secret is unusable is a warning before any delivery fails", async () => {
  await swarm.createSecret("chat", "https://old.test/a");
  await swarm.shoal("alert receiver create ops --format slack --secret chat");
  const secret = lookUp(swarm.access.store.view(), "secrets", "chat");
  const spec = { ...secret.spec, data: btoa("no URL") };
  swarm.access.proposer.commit([updateRow("secrets", secret, { spec })]);
  expect((await swarm.shoal("alert ls")).err).toContain("receiver ops cannot get alerts");
});

test("the certificate and the passwords of a route are checked before they are replaced", async () => {
  const [first, second] = [createPem("a.test"), createPem("a.test")];
  await swarm.createSecret("cert", first);
  await swarm.createSecret("guests", passwordFile);
  const labels = { "shoal.http.tls": "cert", "shoal.http.auth": "guests" };
  await swarm.serve("shop_site", { "shoal.http": "a.test:80", ...labels });
  const split = (pem: string) => pem.split(/(?=-----BEGIN CERT)/);
  const update = (name: string, text: string) =>
    updateSecret(`--label-add shoal.renew=auto ${name} -`, text);
  for (const [name, text, reason] of [
    ["cert", `${split(first)[0]}${split(second)[1]}`, "key does not belong to its certificate"],
    ["cert", createPem("b.test"), "is not valid for a.test"],
    ["guests", "ana:plain", "not a valid password file"],
  ] as const) {
    expect(await update(name, text)).toMatchObject({
      code: 1,
      err: expect.stringContaining(reason),
    });
  }
  expect(await update("cert", second)).toMatchObject({ code: 0, out: "cert\n" });
  expect(lookUp(swarm.access.store.view(), "secrets", "cert").spec.data).toBe(btoa(second));
});

test("a new stack inherits neither the silences nor the alerts of a removed one", async () => {
  const { store, proposer, clock } = swarm.access;
  await swarm.create("news_web", {});
  raise("service", "news_web", "news");
  for (const name of ["news", "news_web"]) await swarm.shoal(`alert silence ${name} 60d -m note`);
  expect((await swarm.shoal("alert ls")).out).toContain("(silenced)");
  expect(await swarm.shoal("service rm news_web")).toMatchObject({ code: 0 });
  expect((await swarm.shoal("alert silence idnews_web 1h")).err).toContain("has been removed");
  await swarm.create("news_web", {});
  expect((await swarm.shoal("alert ls")).out).not.toContain("(silenced)");
  expect((await swarm.shoal("alert silences -q")).out).toBe("");
  const user = lookUp(store.view(), "users", "deployer");
  const listAs = async (addedAt: number) => {
    const addedStacks = [{ name: "news", addedAt: after(clock.now(), addedAt) }];
    const spec = { ...user.spec, stacks: ["news"] };
    proposer.commit([
      updateRow("users", lookUp(store.view(), "users", user.id), { spec, addedStacks }),
    ]);
    return (await swarm.shoal("alert ls --all --format json", "deployer")).out;
  };
  expect(await listAs(-1)).toContain("cause of news_web");
  expect(await listAs(1)).toBe("");
});

test("a failed test fails the command, and is shown to admins only", async () => {
  await swarm.shoal("alert receiver create ops --url http://down.test/a");
  expect(await swarm.shoal("alert receiver test ops")).toMatchObject({
    code: 1,
    err: expect.stringContaining("was refused"),
  });
  expect((await swarm.shoal("alert ls")).err).toContain("receiver ops has been failing");
  expect((await swarm.shoal("alert ls", "deployer")).err).toBe("");
  for (const line of ["receivers", "test ops", "rm ops", `add other ${url}`]) {
    expect((await swarm.shoal(`alert ${line}`, "deployer")).err).toContain("role admin");
  }
});

test("a user sees the alerts of its stack, and those of nodes without other stacks", async () => {
  raise("service", "shop_web", "shop");
  raise("volume", "shop_data", "shop");
  raise("service", "blog_web", "blog");
  await swarm.create("shop_api", {});
  raise("node", "w1", "", ["blog_web", "shop_api"]);
  const explain = async (user: string) => (await swarm.shoal("alert explain", user)).out;
  expect((await explain("root")).match(/cause of/g)).toHaveLength(4);
  const seen = await explain("operator");
  expect(seen.match(/\w+ is sick/g)?.sort()).toEqual([
    "shop_data is sick",
    "shop_web is sick",
    "w1 is sick",
  ]);
  expect(seen.match(/cause of \w+|blog|(Services|Down): .*/g)?.sort()).toEqual([
    "Down:     shop_api (volume shop_api_data)",
    "Services: shop_api",
    "cause of shop_web",
  ]);
  expect(await explain("viewer")).not.toContain("cause of");
});

test("a user silences only its own stack", async () => {
  await swarm.create("shop_api", {});
  await swarm.create("blog_api", {});
  raise("service", "blog_api", "blog");
  const silence = async (words: string, user = "operator") =>
    await swarm.shoal(`alert silence ${words}`, user);
  expect(await silence("shop_api 2h")).toMatchObject({ code: 0 });
  expect(await silence("shop_api 1d")).toMatchObject({ code: 0 });
  for (const target of ["blog", "blog_api", "idblog_api", "nothing"]) {
    expect((await silence(`${target} 2h`)).err).toContain("no such alert");
  }
  for (const words of ["w1 2h", "--all 2h"])
    expect((await silence(words)).err).toContain("role admin");
  expect((await silence("shop 2h", "viewer")).err).toContain("role operator");
  expect((await silence("idblog_api 2h", "root")).out).toContain("service blog_api");
  expect((await swarm.shoal("alert silences --format {{.Name}}", "viewer")).out).toBe("shop_api\n");
  expect((await swarm.shoal("alert unsilence blog_api", "operator")).err).toContain("not found");
  expect(await swarm.shoal("alert unsilence shop_api blog_api")).toMatchObject({ code: 0 });
});

test("--all ends the silence that --all began, and no other", async () => {
  for (const words of ["--all 1h", "w1 1h"]) await swarm.shoal(`alert silence ${words}`);
  for (const words of ["", " --all w1"]) {
    expect((await swarm.shoal(`alert unsilence${words}`)).err).toContain("specify either");
  }
  expect(await swarm.shoal("alert unsilence --all")).toMatchObject({ code: 0 });
  expect((await swarm.shoal("alert silences --format {{.Name}}")).out).toBe("w1\n");
});

test.for(["2", "0s", "-- -1h", "91d", "soon"])("a silence of %s is refused", async (duration) => {
  expect((await swarm.shoal(`alert silence w1 ${duration}`)).err).toContain("from 1s to 90d");
});
