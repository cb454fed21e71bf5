/** Verifies on a real node that the labels of a site reach the proxy, and that its script runs there. */
import { expect, test } from "vitest";
import { healthPath } from "../../src/features/http/model/proxy.ts";
import { HttpSites } from "../lib/http-site.ts";
import { sharedSwarm } from "../lib/shared-swarm.ts";

const swarm = sharedSwarm(0);
const sites = new HttpSites(swarm);
const { services } = sites;
const get = (target: string) => sites.get(sites.addresses[0] ?? "", target);
const addLabels = (name: string, ...labels: string[]) =>
  services.update(name, ...labels.flatMap((label) => ["--label-add", label]));

test("a prefix is stripped without a new task", async () => {
  await swarm.explained(() => sites.create("shop", "--update-order", "start-first"));
  const { task } = await get("shop.test");
  await addLabels(
    "shop",
    "shoal.http=shop.test:8000,shop.test/api:8000",
    "shoal.http.strip-prefix=true",
  );
  await expect.poll(() => get("shop.test/api/a")).toMatchObject({ url: "/a", task });
});

test("a route is closed until its authentication service exists, as its status advises", async () => {
  await addLabels("shop", "shoal.http.forward-auth=sso:8000");
  await sites.served("shop.test", 503);
  expect(await sites.shoal("http", "ls", "--no-trunc", "shop")).toContain(
    "deploy that service with such a route",
  );
  await sites.create("sso");
  await sites.served("shop.test");
  await services.update("sso", "--env-add", "STATUS=401");
  await sites.served("shop.test", 401);
  await services.update("shop", "--label-rm", "shoal.http.forward-auth");
  await sites.served("shop.test");
});

test("an update to another scheme fails no request", async () => {
  const { failures } = await sites.underLoad("shop.test", async () => {
    await addLabels("shop", "shoal.http.scheme=h2c");
    await expect.poll(() => get("shop.test/wait/0")).toEqual({ status: 200 });
  });
  expect(failures).toEqual([]);
});

test("the first TCP route takes the HTTPS port without failing another site's request", async () => {
  const { failures } = await sites.underLoad("shop.test", async () => {
    await services.update("sso", "--env-rm", "STATUS", "--label-add", "shoal.http.scheme=tcp");
    // On a route that carries HTTP, the proxy answers this path itself.
    await expect.poll(() => get(`sso.test${healthPath}`)).toMatchObject({ url: healthPath });
  });
  expect(failures).toEqual([]);
  await expect.poll(() => sites.shoal("http", "logs", "sso")).toContain('"TCP sso.test"');
});
