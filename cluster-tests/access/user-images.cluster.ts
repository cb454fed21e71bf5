/**
 * Tests a pipeline's user on a manager and a worker, with the real Docker CLI, buildx and skopeo: its
 * builds, archives and pushes, and a service that follows the tag that it pushes.
 */
import { existsSync } from "node:fs";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import type { AuditEntry } from "../../src/features/access/model/audit.ts";
import { findProgram, isLong, must, programs, run, until } from "../lib/command.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const options = ["registry=0.0.0.0:5000", "registry-htpasswd=/dev/null"];
const swarm = testSwarm("ci", 1, 1, ...options.flatMap((option) => ["--engine-opt", option]));
const [manager = ""] = swarm.managers;
const buildx = await findProgram("docker-buildx");
const hasBuildx = buildx !== "";
const hasSkopeo = existsSync("/usr/bin/skopeo");
const path = (name: string) => join(swarm.storage, name);
const env = {
  DOCKER_CONFIG: path("user-config"),
  DOCKER_CONTEXT: "ci",
  DOCKER_HOST: "",
  DOCKER_BUILDKIT: "0",
  SHOAL: join(programs, "shoal"),
};
let registry: string;

const admin = (script: string) =>
  must("sh", ["-ec", script], { env: { ...swarm.dockerEnvironment(manager), SHOAL: env.SHOAL } });
const user = (script: string) => must("sh", ["-ec", script], { env });
async function refusal(script: string): Promise<string> {
  const { code, out, err } = await run("sh", ["-ec", script], { env });
  expect(code, script).not.toBe(0);
  return out + err;
}
/** Returns the command that builds a Dockerfile without a context. */
const build = (flags: string, ...lines: string[]) =>
  `printf '%s\\n' ${lines.map((line) => `'${line}'`).join(" ")} | docker build ${flags} -`;

async function findAudit(expected: Partial<AuditEntry>): Promise<void> {
  const lines = (await admin("$SHOAL audit --user ci --format json")).split("\n");
  expect(lines.map((line) => JSON.parse(line))).toContainEqual(expect.objectContaining(expected));
}

const waitForOutput = (service: string, text: string) =>
  until(`${service} to print ${text}`, async () =>
    (await user(`docker service logs ${service}`)).includes(text) ? true : null,
  );

beforeAll(async () => {
  registry = `${(await swarm.addresses()).get(manager)}:5000`;
  await admin(`$SHOAL user create ci --role deployer --stack shop
    $SHOAL user context ci > ${path("ci.tar")}
    export DOCKER_BUILDKIT=0
    ${build("-t crm_web:1", "FROM busybox", "RUN echo private > /crm")}`);
  await must("docker", ["context", "import", "ci", path("ci.tar")], {
    env: { ...env, DOCKER_CONTEXT: "" },
  });
});

test("each refusal names the grant that ends it, and an archive needs no grant for managers", async () => {
  const command = build("-t shop_web:1", "FROM busybox", "RUN echo one > /version");
  expect(await refusal(command)).toContain("shoal user update ci --grant-add build");
  await admin("$SHOAL user update ci --grant-add build");
  expect(await refusal(command)).toContain("shoal user update ci --grant-add managers");
  await user(`docker import ${path("busybox.tar")} shop_base:1
    docker save -o ${path("base.tar")} shop_base:1
    docker image rm shop_base:1
    docker load -i ${path("base.tar")}
    gzip < ${path("base.tar")} | $SHOAL load`);
  await admin("$SHOAL user update ci --grant-add managers");
  await user(command);
  const listed = await user("docker image ls --format '{{.Repository}}' | sort");
  expect(listed.split("\n")).toEqual(["shop_base", "shop_web"]);
  await findAudit({ Request: "POST /images/load", Object: "shop_base:1", Stack: "shop" });
});

test("a step of the user's build runs in a user namespace", async () => {
  const output = await user(build("-t shop_web:ids", "FROM busybox", "RUN cat /proc/self/uid_map"));
  expect(output).toMatch(/ 0 +\d{6,} +65536\n/);
  await user("docker image rm shop_web:ids");
});

test("the user neither reads nor replaces the images of others", async () => {
  await admin(`docker save -o ${path("busybox-image.tar")} busybox`);
  expect(await refusal(`docker load -i ${path("busybox-image.tar")}`)).toContain(
    "permission denied",
  );
  await findAudit({ Object: "busybox:latest", Result: "denied" });
  const id = await admin("docker image inspect --format '{{.Id}}' crm_web:1");
  for (const script of [
    build("-t shop_x", "FROM crm_web:1"),
    build("-t shop_x", "FROM busybox", `COPY --from=${id} /crm /`),
    `docker tag ${id} shop_x`,
    `docker save -o ${path("crm.tar")} crm_web:1`,
  ]) {
    expect(await refusal(script)).toContain("No such image");
  }
  const hostStep = build("-t shop_x", "FROM busybox", "RUN --network=host true");
  expect(await refusal(hostStep)).toContain("host's network");
});

test.skipIf(!hasBuildx)("BuildKit builds are confined and audited (needs buildx)", async () => {
  await mkdir(path("user-config/cli-plugins"));
  await symlink(buildx, path("user-config/cli-plugins/docker-buildx"));
  await mkdir(path("app"));
  await writeFile(
    path("app/Dockerfile"),
    "FROM shop_base:1\nCOPY . /app\nRUN cat /proc/self/oom_score_adj",
  );
  const command = (flags: string) =>
    `DOCKER_BUILDKIT=1 docker build --progress plain ${flags} ${path("app")} 2>&1`;
  expect(await user(command("-t shop_app:1"))).toMatch(/ 1000\n.*naming to .*shop_app:1/s);
  expect(await refusal(command("-t busybox"))).toContain("STACK_NAME or STACK/NAME");
  const foreign = "-t shop_x --build-context shop_base:1=docker-image://crm_web:1";
  expect(await refusal(command(foreign))).toContain("No such image");
  await findAudit({ Request: "POST /grpc", Object: "shop_app:1", Result: "allowed" });
  await findAudit({ Request: "POST /grpc", Object: "busybox", Result: "denied" });
  await admin("$SHOAL user update ci --grant-rm build");
  expect(await refusal(command("-t shop_app:1"))).toContain("--grant-add build");
  await admin("$SHOAL user update ci --grant-add build");
});

test("all nodes run a built image, and a pushed one without a login", async () => {
  const pushed = `${registry}/shop/web:1`;
  const toService = (image: string, labels = {}) => ({
    image,
    command: "sh -c 'cat /version; exec sleep 1d'",
    stop_signal: "KILL",
    deploy: { mode: "global", labels },
  });
  const followed = toService(pushed, { "shoal.pull_policy": "every_10s" });
  await writeFile(path("shop.yml"), JSON.stringify({ services: { followed } }));
  await user(`${build(`-t ${pushed}`, "FROM busybox", "RUN echo two > /version")}
    docker push ${pushed}
    docker image rm ${pushed}
    $SHOAL stack deploy -d -c ${path("shop.yml")} shop
    docker service create -d --name shop_built --label com.docker.stack.namespace=shop --mode global \
      --stop-signal KILL --no-resolve-image shop_web:1 sleep 1d`);
  for (const name of ["shop_followed", "shop_built"]) await swarm.converged(manager, name, 2);
  await findAudit({ Via: "registry", Verb: "push", Object: "shop/web", Result: "allowed" });
});

test.runIf(isLong)(
  "the leader deploys the tag that the user pushes",
  async () => {
    const pushed = `${registry}/shop/web:1`;
    await user(`${build(`-t ${pushed}`, "FROM busybox", "RUN echo three > /version")}
    docker push ${pushed}`);
    await waitForOutput("shop_followed", "three");
    await until(
      "the revision to succeed",
      async () =>
        /deployed .*pull policy|pull policy .*deployed/.test(
          await user("$SHOAL stack history shop"),
        )
          ? true
          : null,
      60_000,
    );
  },
  120_000,
);

test.skipIf(!hasSkopeo)(
  "skopeo uses a token until the user is revoked (needs skopeo)",
  async () => {
    await user(`$SHOAL registry token | docker login -u ci --password-stdin ${registry}`);
    const copy = (name: string) =>
      `skopeo copy --src-tls-verify=false --dest-tls-verify=false --authfile ${path("user-config/config.json")} docker://${registry}/shop/web:1 docker://${registry}/${name}:1`;
    await user(copy("shop/copy"));
    expect(await refusal(copy("crm/web"))).toMatch(/denied|403 \(Forbidden\)/);
    await admin("$SHOAL user revoke ci");
    expect(await refusal(copy("shop/copy"))).toMatch(/unauthorized|authentication/i);
  },
);
