/** Runs commands as users with a role, against the real API and access control. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import {
  type AccessFixture,
  aServiceBody,
  openAccessFixture,
} from "../features/access/backend/testing/access-fixture.ts";
import { stackLabel } from "../features/access/model/user.ts";
import { dockerMajorVersion } from "./testing/docker-command.ts";
import { runCli } from "./testing/fixture-engine.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

const shoal = async (user: string, line: string) =>
  await runCli(line.split(" "), { DOCKER_HOST: await fixture.listenAs(user) });

describe.each(["viewer", "deployer"])("inspect without a type, as a %s,", (user) => {
  const line = "inspect --format {{.Spec.Name}} shop_web";
  beforeEach(async () => {
    const config = { Name: "shop_conf", Labels: { [stackLabel]: "shop" }, Data: btoa("a") };
    await fixture.call("root", "POST", "/services/create", aServiceBody("shop", "web"));
    await fixture.call("root", "POST", "/configs/create", config);
    fixture.audit.length = 0;
  });

  test("finds the user's objects, and no refusal is audited", async () => {
    expect(await shoal(user, line)).toEqual({ code: 0, out: "shop_web\n", err: "" });
    expect(fixture.audit).toEqual([]);
  });

  test.skipIf(dockerMajorVersion() === 0)("finds them with the Docker CLI too", async () => {
    const DOCKER_HOST = await fixture.listenAs(user);
    const env = { PATH: process.env["PATH"], HOME: "/nonexistent", DOCKER_HOST };
    // Docker looks for a config after the plugins.
    const args = [...line.split(" "), "shop_conf"];
    const { stdout } = await promisify(execFile)("docker", args, { env });
    expect(stdout).toBe("shop_web\nshop_conf\n");
  });

  test("finds no image and no object of another stack", async () => {
    expect((await shoal("root", "inspect busybox")).code).toBe(0);
    for (const name of ["busybox", "blog_a"]) {
      const { code, err } = await shoal(user, `inspect ${name}`);
      expect([code, err]).toEqual([1, expect.stringContaining(`no such object: ${name}`)]);
    }
  });
});

test("a deployer who inspects an image learns which role that requires", async () => {
  expect((await shoal("deployer", "image inspect busybox")).err).toContain(
    "No such image: busybox for user deployer: inspecting images requires the grant build",
  );
  expect((await fixture.call("deployer", "GET", "/images/busybox/get")).status).toBe(403);
});

describe("stack rollback --format", () => {
  test("prints only the plan of a dry run as JSON", async () => {
    for (const name of ["first", "second"]) {
      const body = { Services: [aServiceBody("shop", name)] };
      await fixture.call("deployer", "POST", "/shoal/v1/stacks/shop/deploy", body);
    }
    const digest = fixture.store.digest();
    const { out, err } = await shoal(
      "deployer",
      "stack rollback --dry-run --format json --to 1 shop",
    );
    expect(err).toBe("");
    expect(JSON.parse(out)).toMatchObject({ RollbackTo: 1, HasChanges: true });
    expect(fixture.store.digest()).toBe(digest);
  });

  test.each([
    ["--show-values", "--show-values requires --dry-run"],
    ["--dry-run --format yaml", 'invalid format "yaml": expected json or text'],
  ])("refuses %s", async (flags, message) => {
    const { code, err } = await shoal("deployer", `stack rollback ${flags} shop`);
    expect([code, err]).toEqual([1, expect.stringContaining(message)]);
  });
});

const create =
  "service create -d --no-resolve-image --name shop_web -l com.docker.stack.namespace=shop";

test("a deployer's misspelled label is refused with the label that was meant", async () => {
  const { err } = await shoal("deployer", `${create} -l shoal.canary.trafic=10% busybox`);
  expect(err).toContain("the most similar label is shoal.canary.traffic");
});

test("a network that is not shared is refused with the command that shares it", async () => {
  const line = `${create} --network blog_a busybox`;
  const { err } = await shoal("deployer", line);
  const [, advised = ""] = /`shoal (user update [^`]+)`/.exec(err) ?? [];
  expect(advised).toBe("user update deployer --share-add network:blog_a");
  expect(await shoal("root", advised)).toMatchObject({ code: 0 });
  expect(await shoal("deployer", line)).toMatchObject({ code: 0 });
});

test("a deployer predicts the placement of a new service", async () => {
  const { code, out } = await shoal("deployer", `${create} --dry-run busybox`);
  expect([code, out]).toEqual([0, expect.stringMatching(/^1 +w1/m)]);
});
