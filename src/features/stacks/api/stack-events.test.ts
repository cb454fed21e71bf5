import { expect, onTestFinished, test } from "vitest";
import { aServiceBody, openAccessFixture } from "../../access/backend/testing/access-fixture.ts";
import { stackLabel } from "../../access/model/user.ts";
import type { StackEventJson } from "../model/stack-events.ts";

test.each(["viewer", "deployer"])(
  "the stream gives a %s exactly what the lists do",
  async (user) => {
    const fixture = await openAccessFixture();
    onTestFinished(() => fixture.close());
    const path = "/shoal/v1/stacks/shop";
    await fixture.call("root", "POST", `${path}/deploy`, { Services: [aServiceBody("shop", "b")] });
    const get = async (url: string) => (await fixture.call(user, "GET", url)).text;
    const lines = (await get(`${path}/events`)).trim().split("\n");
    const events = lines.map((line) => JSON.parse(line) as StackEventJson);
    const query = `?filters=${encodeURIComponent(JSON.stringify({ label: [`${stackLabel}=shop`] }))}`;
    const lists = {
      revision: `${path}/history`,
      service: `/services${query}`,
      task: "/tasks?filters=%7B%22service%22:[%22shop_a%22]%7D",
    };
    for (const [type, url] of Object.entries(lists)) {
      const objects = events.flatMap((event) =>
        event.Type === type && "Object" in event ? [event.Object] : [],
      );
      expect(objects.length).toBeGreaterThan(0);
      expect(objects).toEqual(JSON.parse(await get(url)));
    }
  },
);
