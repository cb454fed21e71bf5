import { expect, onTestFinished, test } from "vitest";
import { failuresMax } from "./node/attempts.ts";
import { type Fields, startGitHubTokens } from "./testing/github-tokens.ts";
import { swarmAudience as aud, openLoginSwarm } from "./testing/login-swarm.ts";

const rule = "github:repository_id=42,ref=refs/heads/main";
const seconds = (offset: number) => Math.floor(Date.now() / 1000) + offset;

async function setUp() {
  const [swarm, github] = await Promise.all([openLoginSwarm(), startGitHubTokens()]);
  onTestFinished(() => github.stop());
  await swarm.addIssuer("github", github);
  const hint = await swarm.must(`user create shop-ci --role deployer --stack shop --trust ${rule}`);
  const advised = /"shoal (login --ca \S+) --user shop-ci MANAGER"/.exec(hint)?.[1];
  const command = `${advised} ${swarm.address}`;
  const client = swarm.createClient(github);
  return {
    swarm,
    github,
    client,
    command,
    logIn: (claims: Fields = {}, flags = "") =>
      client.run(`${command} ${flags}`, github.createJob(claims)),
    present: (token: string) => client.run(command, { SHOAL_ID_TOKEN: token }),
    whoami: async () => Object.values(await client.run("whoami")).join(" "),
  };
}

test("a job gets a context for an hour, and the audit log and the revisions name its repository", async () => {
  const { swarm, github, client, logIn, whoami } = await setUp();
  expect((await logIn()).out).toMatch(/^Logged in as shop-ci \(acme\/shop\) until /);
  expect(github.audiences).toEqual([aud]);
  expect(await whoami()).toMatch(/User: +shop-ci\nLogin: +acme\/shop at github\nRole: +deployer/);

  const create =
    "service create -d --no-resolve-image -l com.docker.stack.namespace=shop --name shop_a busybox";
  expect(await client.run(create)).toMatchObject({ code: 0 });
  expect((await client.run(create.replaceAll("shop", "blog"))).err).toContain("permission denied");
  const Identity = {
    Issuer: "github",
    Subject: "repo:acme/shop:ref:refs/heads/main",
    Name: "acme/shop",
  };
  expect(swarm.audit.filter(({ User }) => User === "shop-ci")).toMatchObject([
    { Verb: "login", Result: "allowed", Identity, Serial: expect.any(String) },
    { Verb: "create", Object: "shop_a", Identity },
    { Result: "denied", Identity },
  ]);
  expect(await swarm.must("service history shop_a")).toContain("shop-ci (acme/shop)");

  swarm.skip(3_599_000 - 60_000);
  expect(await whoami()).toContain("deployer");
  swarm.skip(62_000);
  expect(await whoami()).toMatch(/this login expired at .*; log in again with "shoal login HOST"/);
});

test("each bad token is refused, writes no row, and its audit entry says why", async () => {
  const { swarm, github, present } = await setUp();
  const stranger = await startGitHubTokens();
  onTestFinished(() => stranger.stop());
  const valid = github.sign({ aud });
  const [header, , signature] = valid.split(".");
  const altered = `${header}.${github.sign({ aud, actor: "eve" }).split(".")[1]}.${signature}`;
  const cases: [token: string, missing: string][] = [
    [github.sign({ aud }, { alg: "none" }), "header alg with a public-key algorithm"],
    [github.sign({ aud }, { alg: "HS256" }), "header alg with a public-key algorithm"],
    [stranger.sign({ aud }), "claim iss with an issuer for pipelines"],
    [github.sign({ aud, iss: `${github.url}/` }), "claim iss with an issuer for pipelines"],
    [stranger.sign({ aud, iss: github.url }), "valid signature"],
    [altered, "valid signature"],
    [github.sign({ aud: "shoal:other" }), `claim aud with ${aud} (the token has "shoal:other")`],
    [github.sign({}), `claim aud with ${aud} (the token has no such claim)`],
    [github.sign({ aud, exp: seconds(-61) }), "claim exp in the future"],
    [github.sign({ aud, exp: undefined }), "claim exp (the token has no such claim)"],
    [github.sign({ aud, nbf: seconds(600) }), "claim nbf"],
    [github.sign({ aud, padding: "x".repeat(16_384) }), "token of at most 16384 bytes"],
    [
      github.sign({ aud, ref: "refs/pull/7/merge" }),
      `claim ref of ${rule} (the token has "refs/pull/7/merge")`,
    ],
    [
      github.sign({ aud, repository_id: "43" }),
      `claim repository_id of ${rule} (the token has "43")`,
    ],
    ["ghp_a-personal-access-token", "well-formed token"],
  ];
  const entries = swarm.proposer.entries.length;
  for (const [token, missing] of cases) {
    expect(await present(token)).toMatchObject({
      code: 1,
      err: expect.stringContaining("login refused"),
    });
    const expected = { Result: "denied", Missing: expect.stringContaining(missing) };
    expect(swarm.audit.at(-1)).toMatchObject(expected);
  }
  expect(swarm.proposer.entries.length).toBe(entries);
  expect(JSON.stringify(swarm.audit)).not.toContain(signature);
  expect(await present(github.sign({ aud, exp: seconds(-20) }))).toMatchObject({ code: 0 });
});

test("a refusal tells the job which claim differs, but not what the rule expects", async () => {
  const { logIn } = await setUp();
  const { err } = await logIn({ ref: "refs/heads/test" });
  expect(err).toContain("no rule of any user admits acme/shop, whose claim ref does not match");
  expect(err).not.toContain("refs/heads/main");
});

test.each([{}, { jti: undefined }])("a token with %j works once", async (claims) => {
  const { github, present } = await setUp();
  const token = github.sign({ aud, ...claims });
  expect(await present(token)).toMatchObject({ code: 0 });
  expect((await present(token)).err).toContain("this token has already been used");
});

test("a login whose first response was an error of a leaderless swarm continues with its token", async () => {
  const { swarm, logIn } = await setUp();
  const { proposer, store, audit } = swarm;
  // The token is used up, and then the leader is lost.
  const unwatch = store.watch(() => {
    proposer.unavailable = true;
    unwatch();
  });
  audit.push = () => {
    proposer.unavailable = false;
    return 0;
  };
  expect(await logIn()).toMatchObject({ code: 0 });
  expect(store.view().table("logins").size).toBe(1);
});

test("no token is requested or sent unless the manager's authority has the fingerprint", async () => {
  const { swarm, github, client, command } = await setUp();
  const other = `--ca sha256:${"0".repeat(64)}`;
  const { err } = await client.run(`login ${other} ${swarm.address}`, github.createJob());
  expect(err).toContain("does not have the fingerprint in --ca, so no token was sent");
  expect(github.audiences).toEqual([]);
  expect(await client.run(`${command} ${other}`, github.createJob())).toMatchObject({ code: 0 });
});

test("a pipeline with both fingerprints works through a rotation of the authority for users", async () => {
  const { swarm, logIn, whoami } = await setUp();
  await logIn();
  const next = /add (--ca \S+) to that command/.exec(await swarm.must("user ca --rotate"))?.[1];
  expect((await swarm.admin("user ca --finish")).err).toContain(
    "would revoke valid certificates of shop-ci",
  );
  expect(await logIn({}, next)).toMatchObject({ code: 0 });
  await swarm.must("user ca --finish --force");
  await swarm.must("user context shop-ci");
  expect(await whoami()).toContain("deployer");
  expect(await logIn({}, next)).toMatchObject({ code: 0 });
  expect((await logIn()).err).toContain("its authority was rotated");
});

test("logins follow a new key of the provider at once, and outlast the provider", async () => {
  const { github, logIn, present, whoami } = await setUp();
  await logIn();
  const old = github.sign({ aud });
  await github.rotateKey();
  expect(await logIn()).toMatchObject({ code: 0 });
  expect((await present(old)).err).toContain("no key of the token's issuer has signed it");
  await github.stop();
  expect(await whoami()).toContain("deployer");
});

test.each([
  [`user update shop-ci --trust-rm ${rule}`, `user update shop-ci --trust-add ${rule}`],
  ["user revoke shop-ci", "user update shop-ci --stack-add blog"],
  ["user revoke shop-ci SERIAL", "user update shop-ci --stack-add blog"],
  ["user rm shop-ci", `user create shop-ci --role deployer --trust ${rule}`],
  ["issuer rm github", null],
])("%s ends a login, and %s does not revive it", async (removal, restoration) => {
  const { swarm, github, logIn, whoami } = await setUp();
  await logIn();
  await swarm.must("user update shop-ci --trust-add github:repository_owner_id=8");
  expect(await whoami()).toContain("deployer");
  const serial = await swarm.must("user inspect --format '{{(index .Logins 0).Serial}}' shop-ci");
  await swarm.must(removal.replace("SERIAL", serial));
  expect(await whoami()).toContain("this login has been revoked");
  await (restoration === null ? swarm.addIssuer("github", github) : swarm.must(restoration));
  expect(await whoami()).toContain("this login has been revoked");
  await logIn();
  expect(await whoami()).toContain("deployer");
});

test("the command that a revocation advises keeps the pipeline out", async () => {
  const { swarm, logIn } = await setUp();
  const advice = /run `shoal (.+)`/.exec(await swarm.must("user revoke shop-ci"))?.[1];
  await swarm.must(advice ?? "");
  expect((await logIn()).err).toContain("no rule of any user admits acme/shop");
});

test("a token that several users admit needs --user, and is not used up by the question", async () => {
  const { swarm, github, client, command } = await setUp();
  await swarm.must("user create previews --role deployer --trust github:repository_id=42");
  const env = { SHOAL_ID_TOKEN: github.sign({ aud }) };
  expect((await client.run(command, env)).err).toContain(
    "previews, shop-ci; choose one with --user",
  );
  expect((await client.run(`${command} --user nobody`, env)).err).toContain(
    "no rule of user nobody",
  );
  expect((await client.run(`${command} --user previews`, env)).out).toContain(
    "Logged in as previews",
  );
});

test("failures beyond the limit are not audited, and keep out no valid token", async () => {
  const { swarm, logIn, present } = await setUp();
  swarm.audit.length = 0;
  for (let count = 0; count < failuresMax; count++) await present("bad");
  expect((await present("bad")).err).toContain("too many logins from this address have failed");
  expect(swarm.audit).toHaveLength(failuresMax);
  expect(await logIn()).toMatchObject({ code: 0 });
});

test.each([
  [{ GITHUB_ACTIONS: "true" }, "add `id-token: write`"],
  [{ GITLAB_CI: "true" }, `id_tokens: {SHOAL_ID_TOKEN: {aud: "${aud}"}}`],
  [{ SHOAL_ID_TOKEN: "" }, "SHOAL_ID_TOKEN is empty"],
  [{}, "issuers only for pipelines"],
])("a job with the variables %j and without a token fails at once", async (env, message) => {
  const { client, command } = await setUp();
  expect(await client.run(command, env)).toMatchObject({
    code: 1,
    err: expect.stringContaining(message),
  });
});

test("a login replaces only its own context, and the host that it used joins the server certificate", async () => {
  const { swarm, github, client, command, whoami } = await setUp();
  await client.run("context create localhost --docker host=ssh://root@a");
  const byName = command.replace("127.0.0.1", "localhost");
  for (const _ of [1, 2])
    expect(await client.run(byName, github.createJob())).toMatchObject({ code: 0 });
  const contexts = await client.run("context ls --format '{{.Name}} {{.DockerEndpoint}}'");
  const endpoint = `tcp://${swarm.address.replace("127.0.0.1", "localhost")}`;
  expect(contexts.out.split("\n").slice(1, 3)).toEqual([
    "localhost ssh://root@a",
    `localhost-login ${endpoint}`,
  ]);
  expect(await whoami()).toContain("deployer");
});

test("rules and issuers that would be unsafe or useless are refused", async () => {
  const { swarm, github } = await setUp();
  await swarm.must("secret create plain -", "secret\n");
  await swarm.must("secret create -l com.docker.stack.namespace=shop shop_key -", "secret");
  const cases = [
    ["user update shop-ci --trust-add github", "without a claim"],
    [
      "user update shop-ci --trust-add github:repository=acme/shop",
      "repository_id or repository_owner_id",
    ],
    ["user update shop-ci --trust-add github:repository_id=4*", "with the exact, numeric ID"],
    ["user update shop-ci --trust-add github:repository_id=acme/shop", "numeric ID"],
    ["user update shop-ci --trust-add gitlab:project_id=1", "issuer gitlab does not exist"],
    ["user update shop-ci --trust-rm github:repository_id=1", "has no such entry"],
    [`issuer add a ${github.url.replace("https", "http")}`, "expected https://"],
    [`issuer add a ${github.url}/.well-known/openid-configuration`, "the issuer alone"],
    [`issuer add A ${github.url}`, "invalid issuer name"],
    [`issuer add github ${github.url}`, "already exists"],
    [`issuer add a ${github.url}`, "give its CA certificate with --ca"],
    [`issuer add a ${github.url} --secret plain`, "need --client-id"],
    [`issuer add a ${github.url} --client-id a --secret hunter2`, "none has this name"],
    [
      `issuer add a ${github.url} --client-id a --secret shop_key`,
      "must not be a template or belong to a stack",
    ],
    ["issuer update github --client-id a", "is for the pipelines of"],
    ["issuer rm other", "issuer other not found"],
  ];
  for (const [line = "", message = ""] of cases) {
    expect(await swarm.admin(line)).toMatchObject({
      code: 1,
      err: expect.stringContaining(message),
    });
  }
  await expect(swarm.addIssuer("a", github, "--client-id a")).rejects.toThrow(
    "has no page on which people sign in",
  );
  await expect(swarm.addIssuer("a", { ...github, url: `${github.url}/x` })).rejects.toThrow(
    "check the issuer's URL",
  );
  expect(await swarm.must("issuer ls -q")).toBe("github\n");
});

test("a rule without an owner's ID admits nobody, even if it is older than its issuer", async () => {
  const { swarm, logIn } = await setUp();
  const [user] = swarm.store.view().table("users").all();
  if (user === undefined) throw new Error("the user is missing");
  const { meta, ...row } = {
    ...user,
    spec: { ...user.spec, trust: ["github:repository=acme/shop"] },
  };
  swarm.proposer.commit([{ table: "users", kind: "put", row, expect: meta.version }]);
  expect(await logIn()).toMatchObject({ code: 1 });
  expect(swarm.audit.at(-1)?.Missing).toContain("would admit the pipelines of strangers");
});

test("only admins see or change issuers, and nobody sees their keys", async () => {
  const { swarm, client, logIn } = await setUp();
  await logIn();
  for (const line of [
    "issuer ls",
    "issuer rm github",
    "user update shop-ci --trust-add github:repository_id=1",
  ]) {
    expect((await client.run(line)).err).toContain("requires the role admin");
  }
  const [issuer] = swarm.store.view().table("issuers").all();
  const shown = (await swarm.must("issuer inspect github")) + JSON.stringify(swarm.audit);
  expect(shown).toContain(aud);
  expect([issuer?.flowKey, issuer?.siteKey].filter((key) => shown.includes(key ?? ""))).toEqual([]);
});

test("a rule with a claim that the issuer does not announce gets a warning", async () => {
  const { swarm } = await setUp();
  const add = (claim: string) =>
    swarm.must(`user update shop-ci --trust-add github:repository_id=1,${claim}=a`);
  expect(await add("event_nam")).toContain(
    "announces no claim event_nam, so this rule may never match. Did you mean event_name?",
  );
  expect(await add("event_name")).not.toContain("WARNING");
});
