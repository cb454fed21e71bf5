/** Runs a client program in the namespaces of an engine, which have no route to any registry. */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { type Outcome, run } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { type EngineName, missingFor, startEngine } from "./engines.ts";

const clientMsMax = 900_000;

/** Starts the engine, calls `work`, and removes the engine. */
export async function withEngine<T>(
  name: EngineName,
  work: (node: LoneNode) => Promise<T>,
): Promise<T> {
  const missing = missingFor(name);
  if (missing !== null) throw new Error(missing);
  const node = await startEngine(name);
  try {
    await mkdir(homeOf(node));
    return await work(node);
  } finally {
    await node.destroy();
  }
}

/** Returns the home and working directory of the clients. It is removed with the engine. */
export function homeOf(node: LoneNode): string {
  return join(node.folder, "home");
}

/** Returns the `DOCKER_CONFIG` directory of the clients. */
export function dockerConfigOf(node: LoneNode): string {
  return join(homeOf(node), ".docker");
}

/** Runs the command without the user's environment, so that it cannot select another engine. */
export async function runClient(
  node: LoneNode,
  command: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<Outcome> {
  const home = homeOf(node);
  const environment = Object.entries({
    PATH: process.env["PATH"] ?? "",
    LANG: "C.UTF-8",
    HOME: home,
    TMPDIR: home,
    DOCKER_HOST: `unix://${node.socket}`,
    ...variables,
  }).map(([name, value]) => `${name}=${value}`);
  const args = node.enter("env", "-i", "-C", home, ...environment, ...command);
  return await run("nsenter", args, { timeoutMs: clientMsMax });
}
