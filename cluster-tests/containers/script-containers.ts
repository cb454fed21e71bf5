/** Runs shell scripts in containers of a `LoneNode`, and the Docker CLI in a terminal. */
import { type ChildProcess, spawn } from "node:child_process";
import { busyboxArchive } from "../lib/busybox-image.ts";
import type { LoneNode } from "../lib/lone-node.ts";

/** Starts the daemon, and loads the image that `runScript` uses. It has the user `web`. */
export async function startWithImage(node: LoneNode): Promise<void> {
  await node.start();
  const archive = Buffer.from(await busyboxArchive("busybox:test"));
  const headers = { "Content-Type": "application/x-tar" };
  const { text } = await node.call("POST", "/images/load", archive, { headers });
  if (!text.includes("Loaded image")) throw new Error(`loading busybox:test: ${text}`);
}

/** Starts a container without a network, and returns its ID. */
export async function runScript(
  node: LoneNode,
  name: string,
  script: string,
  ...flags: string[]
): Promise<string> {
  const options = ["-d", "--name", name, "--network", "none", ...flags];
  return await node.docker("run", ...options, "busybox:test", "sh", "-c", script);
}

/** Runs the Docker CLI in a terminal with 33 rows and 101 columns. Write to its stdin to type. */
export function runAtTerminal(node: LoneNode, args: readonly string[]): ChildProcess {
  const env = { PATH: process.env["PATH"], TERM: "xterm", ...node.dockerEnvironment };
  const command = `stty rows 33 cols 101; docker ${args.join(" ")}`;
  return spawn("script", ["-qec", command, "/dev/null"], { env });
}
