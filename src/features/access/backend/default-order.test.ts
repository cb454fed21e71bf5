/** Checks that a default update order does not count as a change by a user. */
import { expect, test } from "vitest";
import { withDefaultOrder } from "../../../model/default-order.ts";
import { updateRow } from "../../../store/actions.ts";
import { HttpFixture } from "../../http/backend/testing/http-fixture.ts";

const swarm = new HttpFixture();

test("an operator can scale a service that starts first by default", async () => {
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80" });
  const service = swarm.service("shop_web");
  const spec = withDefaultOrder(service.spec, []);
  swarm.access.proposer.commit([updateRow("services", service, { spec })]);
  expect(await swarm.shoal("service scale -d shop_web=2", "operator")).toMatchObject({ err: "" });
  expect(swarm.service("shop_web").spec.update?.isDefaultOrder).toBe(true);
});
