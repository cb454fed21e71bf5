/** Starts followers in processes of their own, which notice when the leader pauses. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdir } from "node:fs/promises";
import { WebSocket } from "ws";
import { raftSocketOptions } from "../../src/io/raft-transport/raft-transport.ts";

const startMsMax = 60_000;

export class Followers {
  readonly #processes: ChildProcess[] = [];

  /** Returns the follower's `host:port`. */
  async start(
    directory: string,
    raftId: string,
    leaderId: string,
    nodeId: string,
  ): Promise<string> {
    await mkdir(directory);
    const program = new URL("./follower-process.js", import.meta.url);
    const child = fork(program, [directory, raftId, leaderId, nodeId]);
    this.#processes.push(child);
    const [port] = await once(child, "message", { signal: AbortSignal.timeout(startMsMax) });
    return `127.0.0.1:${port}`;
  }

  async stop(): Promise<void> {
    for (const child of this.#processes.splice(0)) {
      if (child.kill("SIGKILL")) await once(child, "exit");
    }
  }
}

/** Each follower listens on loopback, with a certificate that it has signed itself. */
export async function dialFollower(address: string): Promise<WebSocket> {
  const options = { ...raftSocketOptions, rejectUnauthorized: false };
  const socket = new WebSocket(`wss://${address}`, options);
  await once(socket, "open");
  return socket;
}
