// Runs each disaster of the soak test once, and shows that its judges notice a swarm that misleads.
import { expect, test } from "vitest";
import { Episode } from "../soak/episode.ts";
import { describeFailure } from "../soak/report.ts";
import { runOnSimulatedSite } from "../soak/simulator/episode.ts";
import type { Site } from "../soak/site.ts";
import { disasterVerbs } from "../soak/verbs/disasters.ts";

function runDisaster(verb: string, distort: (site: Site) => void = () => {}) {
  return runOnSimulatedSite(1, (site) => {
    distort(site);
    return new Episode(site, { seed: 1, steps: [{ verb, stack: "blog", seed: 1 }] }).run();
  });
}

/** Changes the output of all commands. */
const rewrite = (pattern: RegExp, replacement: string) => (site: Site) => {
  const run = site.run.bind(site);
  site.run = async (call) => {
    const { code, out, err } = await run(call);
    return { code, out: out.replace(pattern, replacement), err: err.replace(pattern, replacement) };
  };
};

// The operator must not depend on the words of the advice.
test.each(disasterVerbs.map(({ name }) => name))("the advice mends %s", async (verb) => {
  const result = await runDisaster(verb, (site) => Object.assign(site, { isReworded: true }));
  expect(describeFailure(result, "script/soak --simulator")).toBe("");
  expect(result.transcript.join("\n")).toMatch(/shoal volume (promote|restore) blog_data/);
});

test("advice that understates the age of a copy breaks the promise", async () => {
  const { broken } = await runDisaster("lose-everything", rewrite(/\d{4}(?=-\d\d-\d\dT)/g, "2999"));
  expect(broken?.summary).toBe("acknowledged rows are lost");
});

test("advice without a command that helps breaks the promise", async () => {
  const { broken } = await runDisaster(
    "lose-node",
    rewrite(/(?<=shoal(?:","| ))volume/g, "unknown"),
  );
  expect(broken?.summary).toMatch(/^the advice does not bring a service back/);
});

test("a verdict of healthy for a service that is down breaks the promise", async () => {
  const { broken } = await runDisaster("lose-node", (site) => {
    const get = site.get.bind(site);
    site.get = async <T>(node: string, path: string) => {
      const rows = await get<object[]>(node, path);
      const isVerdict = path.endsWith("/health");
      return (isVerdict ? rows.map((row) => ({ ...row, State: "healthy" })) : rows) as T;
    };
  });
  expect(broken?.summary).toBe("a service that is down stays healthy");
});

test("a removed node that goes on accepting writes breaks the promise", async () => {
  const { broken } = await runDisaster("remove-running-node", (site) => {
    const [run, request] = [site.run.bind(site), site.request.bind(site)];
    let removed: string | undefined;
    site.run = (call) => {
      if (call.words.includes("rm")) removed ??= call.words.at(-1);
      return run(call);
    };
    site.request = async (node, port, path) =>
      node === removed && path.startsWith("/add/") ? "added old" : await request(node, port, path);
  });
  expect(broken?.summary).toBe("two databases acknowledged writes by turns");
});
