import { expect, onTestFinished, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { testDescription } from "../../../manager/testing/rows.ts";
import { updateRow } from "../../../store/actions.ts";
import { openAccessFixture } from "./testing/access-fixture.ts";

test.for(["/nodes", "/nodes/w1"])(
  "%s shows the cause of a condition only to admins",
  async (path) => {
    const fixture = await openAccessFixture();
    onTestFinished(() => fixture.close());
    const node = present(fixture.store.view().table("nodes").get("w1"), "node w1");
    const conditions = [
      { kind: "disk-full", effect: "block", message: "full", cause: "volume blog_a (1 GB)" },
    ] as const;
    const description = testDescription({ hostname: "w1", conditions });
    fixture.proposer.commit([updateRow("nodes", node, { state: "ready", description })]);
    for (const user of ["admin", "deployer", "viewer"]) {
      const { text } = await fixture.call(user, "GET", path);
      expect([text.includes("disk-full"), text.includes("blog_a")]).toEqual([
        true,
        user === "admin",
      ]);
    }
  },
);
