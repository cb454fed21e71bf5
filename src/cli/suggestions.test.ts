/**
 * Checks that help requests and typos point the user to the right command. The tests use a fixture
 * engine with one stack.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { FixtureEngine } from "./testing/fixture-engine.ts";
import { webService } from "./testing/swarm-fixture.ts";

let engine: FixtureEngine;
beforeAll(async () => {
  const Labels = { "com.docker.stack.namespace": "shop" };
  const service = { ...webService, Spec: { ...webService.Spec, Name: "shop_web", Labels } };
  const missing = (name: string) => ({
    status: 404,
    json: { message: `service ${name} not found` },
  });
  engine = await FixtureEngine.open({
    "GET /services": { json: [service] },
    "GET /shoal/v1/services/web/explain": missing("web"),
    "DELETE /services/shop_wep": missing("shop_wep"),
    "DELETE /services/other": missing("other"),
  });
});
afterAll(() => engine.close());

test.each([
  ["help", 0, /^Usage: {2}shoal \[OPTIONS\] COMMAND/],
  ["-h", 0, /^Usage: {2}shoal \[OPTIONS\] COMMAND/],
  ["help service create", 0, /^Usage: {2}shoal service create /],
  ["service ls -h", 0, /^Usage: {2}shoal service ls /],
  ["--help", 0, /^ {2}import docker +Take over/m],
  ["import --help", 0, /^Usage: {2}shoal import \[OPTIONS\] file.*^ {2}docker +Take over/ms],
  ["help import docker", 0, /^Usage: {2}shoal import docker COMMAND/],
  ["completion bash", 0, /\["shoal import docker"\]="check prepare/],
  ["machine help", 0, /^Usage: {2}shoal machine COMMAND/],
  ["machine -v", 0, /^Shoal version /],
  ["stack ls", 0, /^NAME +SERVICES\nshop +1\n$/],
  ["servcie ls", 1, /Did you mean 'shoal service'\?/],
  ["service scael", 1, /Did you mean 'shoal service scale'\?/],
  ["run busybox", 1, /Use 'docker run'/],
  ["run --rm -it busybox", 1, /Use 'docker run'/],
  ["stack services shop", 1, /Use 'docker stack services'/],
  ["volume create --label a=b data", 1, /Use 'docker volume create'/],
  ["node undrain w1", 1, /--availability active/],
  ["service explain web", 1, /Did you mean 'shop_web'\?/],
  ["service rm shop_wep", 1, /Did you mean 'shop_web'\?/],
  ["service rm other", 1, /service other not found\n$/],
])("shoal %s", async (command, exitCode, text) => {
  const { code, out, err } = await engine.run(...command.split(" "));
  expect([code, code === 0 ? out : err]).toEqual([exitCode, expect.stringMatching(text)]);
});
