/** Follows the advice of `docker info` and the manual for an ingress network that is too small. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
const docker = (words: string) => node.docker(...words.split(" "));

async function replaceIngress(subnet: string): Promise<void> {
  await node.inside("sh", "-c", "echo y | docker network rm ingress");
  await docker(`network create --driver overlay --ingress --subnet ${subnet} ingress`);
}

beforeAll(async () => {
  node = await LoneNode.create("ingress-size");
  await node.start();
  await node.loadBusybox();
  await node.init();
});
afterAll(async () => {
  await node?.destroy();
});

test("a larger ingress network has room for the tasks that got no address", async () => {
  const reaches = (text: RegExp, words: string) =>
    until(`${words} to print ${text}`, async () => text.test(await docker(words)) || null, 60_000);
  await replaceIngress("10.128.0.0/29");
  const command = "busybox busybox httpd -f -h /etc";
  await docker(`service create -d --name web --replicas 4 --init -p 8080:80 ${command}`);
  await reaches(/no free IP in network ingress/, "service ps --no-trunc --format {{.Error}} web");

  // The network is in use until the update has released the addresses of the service and its tasks.
  await docker("service update -q --update-parallelism 0 --publish-rm 80 web");
  await replaceIngress("10.128.0.0/20");
  await docker("service update -d --publish-add 8080:80 web");
  await reaches(/^4\/4$/, "service ls --format {{.Replicas}}");
  const fetchPage = "curl -fsm 1 http://127.0.0.1:8080/hostname";
  expect(
    await until("the port to answer", () => node.inside("sh", "-c", fetchPage).catch(() => null)),
  ).toMatch(/^[0-9a-f]{12}/);
}, 120_000);
