/**
 * Tests users with the real Docker CLI on two managers and a worker: contexts, forwarded exec and
 * copy, certificates, revocation, the dashboard and the merged audit log.
 */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { AuditEntry } from "../../src/features/access/model/audit.ts";
import { certificateAuthority, createNodeKey } from "../../src/io/cluster/certificates.ts";
import type { InstantMs } from "../../src/lib/clock.ts";
import { Browser } from "../lib/browser.ts";
import { must, type Outcome, programs, run, until } from "../lib/command.ts";
import { Swarm } from "../lib/swarm.ts";

const hasBrowser = spawnSync("chromium", ["--version"]).status === 0;
const marker = "MARKER-7f3a";
const swarm = new Swarm("users", 2, 1);
const [first = "", second = ""] = swarm.managers;
const shoalProgram = join(programs, "shoal");
const adminEnv = swarm.dockerEnvironment(first);
const userEnv = { DOCKER_CONFIG: join(swarm.storage, "user-config"), DOCKER_HOST: "" };
const path = (name: string) => join(swarm.storage, name);
let addresses: ReadonlyMap<string, string>;

const shoal = (...args: string[]) => must(shoalProgram, args, { env: adminEnv });
const docker = (context: string, ...args: string[]): Promise<Outcome> =>
  run("docker", ["--context", context, ...args], { env: userEnv });
const mustDocker = (context: string, ...args: string[]) =>
  must("docker", ["--context", context, ...args], { env: userEnv });

/** Issues a certificate on `manager`, imports it as the context `name`, and unpacks it in that directory. */
async function importContext(name: string, manager: string, ...args: string[]): Promise<void> {
  await mkdir(path(name));
  const script =
    'file=$1; shift; "$0" user context "$@" > "$file.tar" && tar -xf "$file.tar" -C "$file"';
  await must("sh", ["-c", script, shoalProgram, path(name), ...args], {
    env: swarm.dockerEnvironment(manager),
  });
  await must("docker", ["context", "import", name, path(`${name}.tar`)], { env: userEnv });
}

/** Sends a request to the first manager's listener for users. */
async function get(url: string, identity: { readonly cert?: string; readonly key?: string }) {
  const ca = await readFile(path("ana/tls/docker/ca.pem"));
  const outgoing = request({ host: addresses.get(first), port: 2378, path: url, ca, ...identity });
  const [response] = await once(outgoing.end(), "response");
  return `${response.statusCode} ${await text(response)}`;
}

async function readAudit(...args: string[]): Promise<AuditEntry[]> {
  const lines = await shoal("audit", "--format", "json", ...args);
  return lines.split("\n").map((line) => JSON.parse(line));
}

async function deploy(version: number): Promise<void> {
  const file = `
services:
  web:
    image: busybox
    command: sh -c 'echo version ${version}; exec sleep 1d'
    stop_grace_period: 0s
    environment: { SECRET: ${marker} }
    ports: ["8001:80"]
    volumes: ["data:/data"]
    networks: [default, proxy]
    secrets: [key]
volumes: { data: {} }
secrets: { key: { file: ./key } }
networks: { proxy: { external: true } }
`;
  await writeFile(path("key"), marker);
  await writeFile(path("shop.yml"), file);
  await mustDocker(
    "ana",
    ..."stack deploy -d --resolve-image never -c".split(" "),
    path("shop.yml"),
    "shop",
  );
  await until(`version ${version} to run`, async () => {
    const tasks = await swarm.running(first, "shop_web");
    return JSON.stringify(tasks).includes(`echo version ${version}`) ? true : null;
  });
}

beforeAll(async () => {
  await swarm.make("--engine-opt", "dashboard=0.0.0.0:8080");
  addresses = await swarm.addresses();
  // Use a long heartbeat, because the browser may starve the daemons of CPU.
  await swarm.docker(first, "swarm", "update", "--dispatcher-heartbeat", "20s");
  await swarm.loadBusybox();
  await swarm.docker(first, "network", "create", "-d", "overlay", "proxy");
  await swarm.docker(
    first,
    ..."service create -d --name blog_web --label com.docker.stack.namespace=blog".split(" "),
    ..."--constraint node.role==worker --no-resolve-image busybox sleep 1d".split(" "),
  );
  await shoal(
    ..."user create ana --role deployer --stack shop --share network:proxy --ports 8000-8099".split(
      " ",
    ),
  );
  await importContext("ana", first, "ana");
  await importContext("ana2", second, "ana");
  await swarm.converged(first, "blog_web", 1);
});
afterAll(() => swarm.destroy());

test("a deployer deploys and updates a stack, and reads its logs", async () => {
  await deploy(1);
  await deploy(2);
  expect(await mustDocker("ana2", "service", "ls", "--format", "{{.Name}}")).toBe("shop_web");
  const nodes = await mustDocker("ana", "stack", "ps", "shop", "--format", "{{.Node}}");
  expect(new Set(nodes.split("\n"))).toEqual(new Set(swarm.workers));
  await expect
    .poll(() => mustDocker("ana", "service", "logs", "shop_web"), { timeout: 20_000 })
    .toContain("version 2");
});

test("a second team has its own service web on the shared network", async () => {
  const create = "user create cy --role deployer --share network:proxy".split(" ");
  const { err } = await run(shoalProgram, create, { env: adminEnv });
  const [, advice = ""] = /"shoal (.*)"/.exec(err) ?? [];
  await shoal(...advice.replace("STACK", "pay").split(" "));
  await importContext("cy", first, "cy");
  const web = { image: "busybox", command: "sleep 1d", stop_signal: "KILL", networks: ["proxy"] };
  await writeFile(
    path("pay.yml"),
    JSON.stringify({ services: { web }, networks: { proxy: { external: true } } }),
  );
  await mustDocker(
    "cy",
    ..."stack deploy -d --resolve-image never -c".split(" "),
    path("pay.yml"),
    "pay",
  );
  await swarm.converged(first, "pay_web", 1);
  const resolve = async (context: string, task: string, name: string) => {
    const { out } = await docker(context, "exec", task, "nslookup", "-type=a", `${name}.`);
    return [...out.matchAll(/^Address: (10\.\S+)/gm)].map(([, address]) => address);
  };
  for (const [context, service] of [
    ["cy", "pay_web"],
    ["ana", "shop_web"],
  ] as const) {
    const own = await until(`${service} to resolve`, async () => {
      const addresses = await resolve(context, `${service}.1`, `tasks.${service}.proxy`);
      return addresses.length === 1 ? addresses : null;
    });
    expect(await resolve(context, `${service}.1`, "tasks.web.proxy")).toEqual(own);
  }
  const virtualIps = await resolve("ana", "shop_web.1", "pay_web");
  expect(virtualIps).toHaveLength(1);
  expect(await resolve("cy", "pay_web.1", "web")).toEqual(virtualIps);
  await mustDocker("cy", "stack", "rm", "pay");
});

test("exec and copy are forwarded to the worker for the user's own stack only, with one audit entry each", async () => {
  const since = String(Date.now() / 1000);
  const input = { env: userEnv, input: "from stdin" };
  expect(await must("docker", "--context ana2 exec -i shop_web.1 cat".split(" "), input)).toBe(
    "from stdin",
  );
  await mustDocker("ana", "cp", path("key"), "shop_web.1:/data/copy");
  await mustDocker("ana2", "cp", "shop_web.1:/data/copy", path("copy"));
  expect(await readFile(path("copy"), "utf8")).toBe(marker);
  const [foreign] = await swarm.running(first, "blog_web");
  const foreignId = foreign?.Status.ContainerStatus?.ContainerID ?? "";
  for (const [message, ...args] of [
    ["privileged exec", "exec", "--privileged", "shop_web.1", "id"],
    ["No such container", "exec", foreignId, "id"],
    ["No such container", "cp", "blog_web.1:/etc/passwd", path("stolen")],
    ["the role admin", "run", "busybox", "true"],
  ]) {
    expect(await docker("ana", ...args)).toMatchObject({
      err: expect.stringContaining(message ?? ""),
    });
  }
  const entries = await readAudit("--since", since);
  expect(
    entries.map(({ Node, User, Verb, Stack, Result }) => [Node, User, Verb, Stack, Result]),
  ).toEqual([
    [second, "ana", "exec", "shop", "allowed"],
    [first, "ana", "import", "shop", "allowed"],
    [second, "ana", "export", "shop", "allowed"],
    [first, "ana", "exec", "shop", "denied"],
    [first, "ana", "inspect", "blog", "denied"],
    [first, "ana", "export", "blog", "denied"],
    [first, "ana", "create", "", "denied"],
  ]);
  expect(JSON.stringify(await readAudit())).not.toContain(marker);
});

test("a missing, foreign, node's or expired certificate is refused with its reason", async () => {
  await importContext("short", first, "ana", "--expires", "1ms");
  const now = Date.now() as InstantMs;
  const { csrPem, keyPem } = await createNodeKey();
  const root = await certificateAuthority.createRoot(now);
  const node = { nodeId: "ana", clusterId: "c", role: "manager" } as const;
  const cert = await certificateAuthority.sign(root, csrPem, node, 60_000, now);
  expect(await get("/services", {})).toMatch(/^401 .*no certificate/);
  expect(await get("/services", { cert, key: keyPem })).toMatch(/^401 .*belongs to a node/);
  const foreign = { cert: root.certificatePem, key: root.keyPem };
  expect(await get("/services", foreign)).toMatch(/^401 .*not issued by this swarm/);
  await expect
    .poll(async () => (await docker("short", "service", "ls")).err, { timeout: 20_000 })
    .toContain("the certificate of user ana expired");
  expect(await readAudit("--user", "anonymous")).toHaveLength(3);
});

test("a certificate can be issued for the user's own key", async () => {
  const { csrPem, keyPem } = await createNodeKey();
  await writeFile(path("own.csr"), csrPem);
  await importContext("own", first, "ana", "--csr", path("own.csr"));
  const cert = await readFile(path("own/tls/docker/cert.pem"), "utf8");
  expect(await get("/shoal/v1/whoami", { cert, key: keyPem })).toMatch(/^200 {"Name":"ana"/);
  await expect(readFile(path("own/tls/docker/key.pem"))).rejects.toThrow("ENOENT");
});

test.skipIf(!hasBrowser)(
  `the dashboard offers only what the user may do${hasBrowser ? "" : " (SKIPPED: there is no chromium)"}`,
  async () => {
    const browser = await Browser.open();
    onTestFinished(() => browser.close());
    await shoal("user", "create", "bo", "--role", "operator", "--stack", "shop");
    await importContext("bo", first, "bo");
    const env = {
      DOCKER_HOST: `tcp://${addresses.get(first)}:2378`,
      DOCKER_TLS_VERIFY: "1",
      DOCKER_CERT_PATH: path("bo/tls/docker"),
    };
    await browser.goto(`${await must(shoalProgram, ["dashboard"], { env })}/services`);
    await browser.untilShown("shop_web");
    expect(await browser.evaluate("document.body.innerText")).not.toMatch(/blog_web|New service/);
    await browser.evaluate(`document.querySelector("main a").click()`);
    const controls = `[...document.querySelectorAll(".controls button")].map((b) => b.textContent).join()`;
    await browser.until(`${controls} === "Scale,Restart,Roll back"`);
    await browser.click("Restart");
    await browser.untilShown("This change replaces");
    await browser.click("Cancel");
    await browser.click("Usage");
    await browser.until(
      `/There is no data|CPU/.test(document.querySelector(".history").innerText)`,
    );
    await browser.click("Events");
    await browser.untilShown("container start");
    expect(await browser.evaluate("document.body.innerText")).not.toContain("blog_web");
    await browser.evaluate("history.go(-2)");

    const since = String(Date.now() / 1000);
    await browser.untilShown("Task placement");
    expect(await browser.evaluate("document.body.innerText")).not.toContain("Shell");
    await shoal(
      ..."user update bo --role deployer --share-add network:proxy --ports-add 8001".split(" "),
    );
    await browser.click("Shell");
    await browser.click("Connect");
    await browser.untilShown("/ #");
    expect(await readAudit("--user", "bo", "--since", since)).toMatchObject([
      { Verb: "exec", Stack: "shop", Via: "dashboard", Result: "allowed" },
    ]);
    await shoal("user", "update", "bo", "--share-rm", "network:proxy");
    await browser.untilShown("The connection is closed.");
    await browser.click("Connect");
    await browser.untilShown("permission denied");
    await shoal("user", "update", "bo", "--role", "viewer");
    await browser.untilShown("bo (viewer)");
    await browser.click("Tasks");
    await browser.untilShown("Task placement");
    expect(await browser.evaluate(controls)).toBe("");
    await shoal("user", "revoke", "bo");
    await browser.untilShown("Not signed in");
  },
);

test("revoking a certificate closes its exec session on another manager, and keeps the others valid", async () => {
  const args = ["--context", "ana2", "exec", "shop_web.1", "sh", "-c", "echo started; sleep 1d"];
  const session = spawn("docker", args, { env: { ...process.env, ...userEnv } });
  onTestFinished(() => void session.kill());
  const closed = once(session, "close");
  await once(session.stdout, "data");
  const serial = (await readAudit("--user", "ana")).findLast(({ Node }) => Node === second)?.Serial;
  await shoal("user", "revoke", "ana", serial ?? "");
  const since = String(Date.now() / 1000);
  expect((await docker("ana2", "service", "ls")).err).toContain("has been revoked");
  // The client of the closed session also asks for its exit code, at about the same time.
  const entries = await readAudit("--user", "ana", "--since", since);
  expect(entries.filter(({ Request }) => !Request.includes("/exec/"))).toMatchObject([
    { Result: "denied" },
  ]);
  await closed;
  await mustDocker("ana", "stack", "rm", "shop");
  expect(await swarm.docker(first, "service", "ls", "--format", "{{.Name}}")).toBe("blog_web");
});

test("the users' authority is rotated on both managers without refusing a valid context", async () => {
  const finish = (...args: string[]) =>
    run(shoalProgram, ["user", "ca", "--finish", ...args], { env: adminEnv });
  await shoal("user", "ca", "--rotate");
  await importContext("ana3", second, "ana", "--expires", "30d");
  for (const context of ["ana", "ana3"]) await mustDocker(context, "service", "ls");
  expect(await finish()).toMatchObject({ code: 1, err: expect.stringContaining("ana (deployer)") });
  await mustDocker("ana", "service", "ls");
  expect((await finish("--force")).out).toContain("of user ana");
  await mustDocker("ana3", "service", "ls");
  await until("the old context to be refused", async () =>
    (await docker("ana", "service", "ls")).err.includes("unknown authority") ? true : null,
  );
  expect(await shoal("user", "inspect", "-f", "{{len .Certificates}}", "ana")).toBe("1");
});

test("without a quorum, the audit log names the missing manager and the Unix socket still works", async () => {
  await swarm.machine("kill", second);
  const { code, out, err } = await run(shoalProgram, ["audit", "--stack", "shop"], {
    env: adminEnv,
  });
  expect([code, out, err]).toEqual([
    0,
    expect.stringContaining("shop_web"),
    expect.stringContaining(`manager ${second} are missing`),
  ]);
  expect(await shoal("whoami")).toContain("admin");
});
