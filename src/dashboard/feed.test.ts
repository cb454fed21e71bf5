/** Checks what the feed sends to each user, with a real store and real access control. */
import { afterAll, beforeAll, expect, test } from "vitest";
import {
  type AccessFixture,
  aServiceBody,
  marker,
  openAccessFixture,
} from "../features/access/backend/testing/access-fixture.ts";
import { Feed } from "./feed.ts";
import type { Overview } from "./page/overview.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
  for (const [stack, service] of [
    ["shop", "b"],
    ["shop", "c"],
    ["blog", "b"],
  ] as const) {
    const body = { Services: [aServiceBody(stack, service)], Message: `Change the ${stack}` };
    const reply = await fixture.call("root", "POST", `/shoal/v1/stacks/${stack}/deploy`, body);
    expect(reply).toMatchObject({ status: 200 });
  }
});
afterAll(() => fixture.close());

async function readOverview(user: string): Promise<Overview> {
  const feed = new Feed({
    backend: await fixture.backendOf(user),
    clock: fixture.clock,
    outages: { describe: (error) => Promise.reject(error), startProbe() {} },
    synchronize: async () => {},
  });
  return await new Promise((resolve) => {
    const unwatch = feed.watch(({ chunks }) => {
      unwatch();
      resolve(JSON.parse(chunks.join("").slice("data: ".length)).overview);
    });
  });
}

test("an admin receives the last entry of each stack's history", async () => {
  const { stacks } = await readOverview("admin");
  for (const name of ["shop", "blog"]) {
    const { text } = await fixture.call("admin", "GET", `/shoal/v1/stacks/${name}/history`);
    expect(stacks[name]).toEqual({ name, expiresAt: null, latest: JSON.parse(text).at(-1) });
  }
});

test.each(["viewer", "operator", "deployer"])(
  "the %s receives nothing of another stack",
  async (user) => {
    const overview = await readOverview(user);
    expect(overview.stacks["shop"]?.latest).toMatchObject({
      Revision: 2,
      Message: "Change the shop",
    });
    expect(JSON.stringify(overview)).not.toContain("blog");
    expect(JSON.stringify(overview.stacks)).not.toContain(marker);
    const backend = await fixture.backendOf(user);
    expect([...(await backend.stacks.latestRevisions()).keys()]).toEqual(["shop"]);
  },
);
