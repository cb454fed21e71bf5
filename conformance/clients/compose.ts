/**
 * Builds and starts a project with several releases of Compose. They build through different
 * requests, and distributions ship old ones for years.
 */
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { checkout } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { errorMessage } from "../../src/lib/errors.ts";
import { dockerConfigOf, homeOf, runClient, withEngine } from "./client-run.ts";
import type { EngineName } from "./engines.ts";
import { configurePlugins, defaultPlugins } from "./installed.ts";

const clients = [
  { compose: "2.26.1", variables: {} },
  { compose: "2.32.4", variables: {} },
  { compose: "2.40.1", variables: { COMPOSE_BAKE: "false" } },
  { compose: "2.40.1", variables: { COMPOSE_BAKE: "true" } },
  { compose: "5.5.1", variables: { DOCKER_BUILDKIT: "0" } },
] as const;

/** Returns true if the project works with every release. */
export async function runCompose(
  say: (line: string) => void,
  engine: EngineName,
): Promise<boolean> {
  return await withEngine(engine, async (node) => {
    const project = join(checkout, "conformance/clients/testcontainers/project");
    await cp(project, homeOf(node), { recursive: true });
    let allPassed = true;
    for (const [index, client] of clients.entries()) {
      await configurePlugins(dockerConfigOf(node), { ...defaultPlugins, ...client });
      const variables = { ...client.variables, COMPOSE_PROJECT_NAME: `project${index}` };
      const problem = await check(node, client.compose, variables).then(() => null, errorMessage);
      const name = [client.compose, ...Object.entries(client.variables).map((v) => v.join("="))];
      say(`compose ${name.join(" ")}: ${problem === null ? "passed" : `FAILED: ${problem}`}`);
      allPassed &&= problem === null;
    }
    return allPassed;
  });
}

async function check(
  node: LoneNode,
  version: string,
  variables: Readonly<Record<string, string>>,
): Promise<void> {
  const compose = async (args: string, expected?: string): Promise<string> => {
    const command = ["docker", "compose", ...args.split(" ")];
    const { code, out, err } = await runClient(node, command, variables);
    if (code !== 0) throw new Error(`${args} exited with code ${code}: ${out}${err}`);
    if (expected !== undefined && out.trim() !== expected) {
      throw new Error(`${args} printed ${out.trim()} instead of ${expected}`);
    }
    return out.trim();
  };
  // Not every build of Compose reports its version, so check which file the Docker CLI found.
  const plugins = await runClient(node, ["docker", "info", "-f", "{{json .ClientInfo.Plugins}}"]);
  if (!plugins.out.includes(`/docker-compose-${version}-`)) {
    throw new Error(`the Docker CLI found another Compose: ${plugins.out}${plugins.err}`);
  }
  await compose("build");
  await compose("up --detach --wait");
  await compose("exec -T client wget -qO- http://web", "built by Compose");
  const containers = await compose("ps --quiet");
  await compose("up --detach --wait");
  await compose("ps --quiet", containers);
  await compose("down --volumes --rmi local");
  await compose("ps --all --quiet", "");
}
