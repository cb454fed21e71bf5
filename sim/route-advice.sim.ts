// Runs the commands that the messages about routes advise, with the real command and API.
import { expect, test } from "vitest";
import { runOnSimulatedSite } from "../soak/simulator/episode.ts";
import type { Site } from "../soak/site.ts";
import { images } from "../soak/stack-file.ts";

const create = (name: string, flags: string) =>
  `shoal service create -d --no-resolve-image --name ${name} ${flags} ${images.server}`;
const createSite = create(
  "site",
  "--label shoal.http=site.test:80 --env NAME=site --env RELEASE=1",
);

function openShell(site: Site) {
  const [node = ""] = site.managers;
  const run = (line: string) =>
    site.run({ user: "root", node, words: line.split(" "), timeoutMs: 60_000 });
  return {
    run,
    async must(line: string): Promise<string> {
      const outcome = await run(line);
      expect(outcome, line).toMatchObject({ code: 0 });
      await site.sleep(2_000);
      return outcome.out;
    },
    /** Runs a command that fails, and returns the command that its error advises. */
    async readAdvice(line: string): Promise<string> {
      const { code, err } = await run(line);
      expect(code).not.toBe(0);
      return findCommand(err);
    },
    async expectServed(): Promise<void> {
      expect(await site.visit(node, { host: "site.test", path: "/name" })).toMatchObject({
        body: "site 1",
      });
    },
  };
}

const findCommand = (text: string) => /[`"]((?:shoal|docker) [^`"]+)[`"]/.exec(text)?.[1] ?? text;

test.each([
  ["the proxy is off", "shoal swarm update --http off"],
  ["a service publishes port 80", create("other", "--publish 80:80")],
])("if %s, the advised command lets a route be served", (_, obstacle) =>
  runOnSimulatedSite(1, async (site) => {
    const shell = openShell(site);
    await shell.must(obstacle);
    await shell.must(await shell.readAdvice(createSite));
    await shell.must(createSite);
    await shell.expectServed();
  }),
);

test("the advised commands show and end what keeps the proxies' network in use", () =>
  runOnSimulatedSite(1, async (site) => {
    const shell = openShell(site);
    const remove = "shoal network rm shoal-http";
    await shell.must("shoal swarm update --http on");
    await shell.must(createSite);
    expect(await shell.must(await shell.readAdvice(remove))).toContain("site.test");
    await shell.must("shoal service rm site");
    await shell.must(await shell.readAdvice(remove));
    await shell.must(remove);
  }));

test("if the address pools are exhausted, the advised network lets a route be served", () =>
  runOnSimulatedSite(1, async (site) => {
    const shell = openShell(site);
    // The ingress network has the first subnet of 10.0.0.0/8.
    for (let bit = 0; bit < 16; bit++) {
      const subnet = `10.${(1 << bit) >> 8}.${(1 << bit) & 255}.0/${24 - bit}`;
      await shell.must(`shoal network create --driver overlay --subnet ${subnet} n${bit}`);
    }
    await shell.must(createSite);
    const advice = findCommand(await shell.must("shoal service ps --no-trunc site"));
    await shell.must(advice.replace("SUBNET", "198.51.100.0/24"));
    await shell.expectServed();
  }));
