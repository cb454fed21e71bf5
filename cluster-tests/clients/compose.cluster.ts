/**
 * Verifies that Compose files work as they do with dockerd. Both docker-compose 1 and `docker
 * compose` start, scale, partly kill and remove a project with six services.
 */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { checkout, findProgram, run, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

const file = join(checkout, "cluster-tests/clients/compose-shop.yml");
/** The timeout for one client command. */
const commandMaxMs = 60_000;
/** `script/setup clients` provides the plugin under this name, so that the Docker CLI stays as it is. */
const plugin = await findProgram("docker-compose-plugin");
const clients = [
  {
    name: "docker-compose 1",
    command: ["docker-compose"],
    version: /^(docker-compose version )?1\./,
    missing: "install Debian's docker-compose",
  },
  {
    name: "docker compose",
    command: plugin ? [plugin] : ["docker", "compose"],
    version: /^Docker Compose version /,
    missing: "install docker's compose plugin",
  },
];

async function isThere({ command, version }: (typeof clients)[number]): Promise<boolean> {
  const [program = "", ...args] = command;
  const { code, out } = await run(program, [...args, "version"]).catch(() => ({
    code: 1,
    out: "",
  }));
  return code === 0 && version.test(out);
}
const there = new Map<string, boolean>();
for (const client of clients) there.set(client.name, await isThere(client));

let node: LoneNode;
beforeAll(async () => {
  if (![...there.values()].includes(true)) return;
  node = await LoneNode.create("compose");
  await node.start();
  await node.loadBusybox();
});
afterAll(async () => {
  await node?.destroy();
});

for (const client of clients) {
  const hasClient = there.get(client.name) === true;
  test.skipIf(!hasClient)(
    `${client.name}${hasClient ? "" : ` (SKIPPED: ${client.missing})`}: up, scaled, one killed, down`,
    async () => {
      const [program = "", ...args] = client.command;
      const compose = async (...words: string[]): Promise<string> => {
        const all = [...args, "-f", file, "-p", "shop", ...words];
        const env = { DOCKER_HOST: `unix://${node.socket}`, MODE: "live" };
        const { code, out, err } = await run(program, all, { env, timeoutMs: commandMaxMs });
        expect(code, `${words.join(" ")}: ${out}${err}`).toBe(0);
        return out.trim();
      };
      const ids = async (...words: string[]) =>
        (await compose("ps", "-q", ...words)).split("\n").filter(Boolean);
      const state = (id = "") => node.docker("inspect", "-f", "{{.State.Status}}", id);
      const before = await node.docker("system", "df", "--format", "{{.Type}} {{.TotalCount}}");

      await compose("up", "-d", "--scale", "worker=3");
      expect(await ids()).toHaveLength(7);
      expect(await ids("worker")).toHaveLength(3);
      expect(await compose("exec", "-T", "api", "sh", "-c", "echo $MODE; cat /tmp/row")).toBe(
        "live\nrow",
      );
      await until("web to reach api", async () =>
        (await compose("logs", "--no-color", "web")).includes("row") ? true : null,
      );
      expect((await compose("logs", "--no-color", "worker")).match(/working/g)).toHaveLength(3);
      expect(await compose("port", "web", "80")).toBe("0.0.0.0:18080");
      expect(await compose("--profile", "tools", "run", "--rm", "tool")).toContain("tool");

      const [cache] = await ids("cache");
      await compose("kill", "cache");
      expect(await state(cache)).toBe("exited");
      await compose("up", "-d", "--scale", "worker=1");
      expect(await ids("worker")).toHaveLength(1);
      expect(await state(cache)).toBe("running");

      await compose("down", "-v", "--timeout", "2");
      const after = await node.docker("system", "df", "--format", "{{.Type}} {{.TotalCount}}");
      expect(after).toBe(before);
      expect(await node.docker("network", "ls", "-q", "--filter", "type=custom")).toBe("");
    },
  );
}
