/** Tests that a route passes from one service to another in a real HAProxy. */
import { expect, onTestFinished, test } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

export function testHandovers(program: string): void {
  async function start() {
    const proxy = new LoopbackProxy(program);
    await proxy.start();
    onTestFinished(() => proxy.stop());
    await proxy.serve("old", "a.test");
    const handOver = async (from: string, to: string) => {
      proxy.route(to, "a.test", {}, { stack: "shop" });
      const host = present(proxy.hosts.get("a.test"), "the host");
      const routes = host.routes.map((route) => ({
        ...route,
        standby: { ...route.target, serviceId: from },
      }));
      proxy.hosts.set("a.test", { ...host, routes });
      expect(await proxy.apply()).toBeNull();
    };
    return { proxy, handOver };
  }

  test("the old service answers until the proxy knows a task of the new one", async () => {
    const { proxy, handOver } = await start();
    await handOver("old", "new");
    expect(await proxy.get("a.test")).toMatchObject({ status: 200, body: "old" });
    await proxy.addTask("new", "new");
    await proxy.apply();
    expect(await proxy.get("a.test")).toMatchObject({ status: 200, body: "new" });
    const readLog = () => proxy.readLog().map(({ service, stack }) => `${service} ${stack}`);
    await expect.poll(readLog).toEqual(["old shop", "new shop"]);
  });

  test("no request fails at the moment at which the route changes", async () => {
    const { proxy, handOver } = await start();
    await proxy.addTask("new", "new");
    await handOver("old", "new");
    const statuses = new Set<number>();
    let isDone = false;
    const clients = Array.from({ length: 16 }, async () => {
      while (!isDone) statuses.add((await proxy.get("a.test")).status);
    });
    for (let round = 0; round < 20; round++) {
      await handOver("new", "old");
      await handOver("old", "new");
    }
    isDone = true;
    await Promise.all(clients);
    expect([...statuses]).toEqual([200]);
  });
}
