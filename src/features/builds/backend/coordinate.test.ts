/** Checks which base images a deployer's build gets from the managers. */
import { expect, test } from "vitest";
import { createClusterFixture } from "../../../manager/testing/cluster-fixture.ts";
import type { NamedImage } from "../../../wire/session.ts";
import { insertStackService } from "../../access/control/testing/stack-rows.ts";
import type { BuildJob } from "../model/messages.ts";
import { createUnreachableHost } from "../testing/host.ts";
import { describeBaseImage } from "./coordinate.ts";

const digest = `sha256:${"a".repeat(64)}`;

test.each([
  ["postgres:17", false, true],
  ["shop_base:1", true, true],
  ["crm_web:1", true, false],
  ["shop_admin_base:1", true, false],
  [`shop_admin_a@${digest}`, true, false],
  [`shop_admin_panel@${digest}`, true, true],
  ["registry.test/shop/base:1", false, true],
  ["registry.test/crm/web:1", false, false],
])("%s, built on the swarm: %s, is allowed: %s", async (name, isOwn, isAllowed) => {
  const { store, clock, proposer } = createClusterFixture([]);
  proposer.commit([insertStackService("shop_admin", "a", `shop_admin_a@sha256:${"b".repeat(64)}`)]);
  const unreachable = createUnreachableHost(clock);
  const reply = describeBaseImage(
    {
      stack: "shop",
      user: {
        name: "ana",
        role: "deployer",
        stacks: ["shop"],
        shares: [],
        ports: [],
        grants: ["build"],
      },
      job: { alwaysPull: false } as BuildJob,
      nodes: { ownId: "m1", view: () => store.view(), connect: () => Promise.reject() },
      host: {
        ...unreachable,
        listRegistryHosts: () => ["registry.test"],
        findImage: async () => ({ id: "sha256:a", isOwn }) as NamedImage,
      },
    },
    { type: "base-image", name, platform: "linux/amd64", isRelayed: false },
    new AbortController().signal,
  );
  if (isAllowed) expect(await reply).toMatchObject({ imageId: "sha256:a" });
  else await expect(reply).rejects.toThrow("belongs to another stack");
});
