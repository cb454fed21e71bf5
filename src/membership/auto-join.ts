/** Joins a swarm automatically, based on the settings `join` and `join-token-file`. */
import { createHash } from "node:crypto";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { readChecked, writeChecked } from "../io/files/checked-json.ts";
import { after, type Clock, monotonic } from "../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { parseTokenDigest } from "../manager/ca/join-token.ts";
import { findReachableManager } from "./join.ts";
import type { SwarmNode } from "./swarm-node.ts";

/** The delay after a failed attempt doubles from the minimum up to the maximum. */
const retryMsMin = 1_000;
const retryMsMax = 30_000;

export interface AutoJoinSettings {
  /**
   * The addresses or hostnames of managers, each with an optional port. Hostnames are resolved at
   * each attempt.
   */
  readonly managers: readonly string[];
  readonly tokenFile: string;
}

export interface AutoJoinOptions extends AutoJoinSettings {
  readonly dataRoot: string;
  readonly swarm: Pick<SwarmNode, "state" | "join">;
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the first address at which a manager of the token's swarm responds. */
  readonly findManager?: typeof findReachableManager;
}

export class AutoJoin {
  readonly #options: AutoJoinOptions;
  /**
   * The file with the digest of the token that must not be used again, so that a node does not
   * rejoin after `docker swarm leave`.
   */
  readonly #usedTokenPath: string;
  #refusedToken: string | null = null;
  #problem: string | null = null;
  #isStopped = false;
  #cancelRetry: () => void = () => {};

  constructor(options: AutoJoinOptions) {
    this.#options = options;
    this.#usedTokenPath = join(options.dataRoot, "used-join-token.json");
  }

  /** Makes the first attempt, and schedules more until the node is in a swarm. Never rejects. */
  async run(retryMs: number = retryMsMin): Promise<void> {
    const { clock, log } = this.#options;
    const problem = await this.#attempt().catch(errorMessage);
    if (problem !== null && problem !== this.#problem) log.warn({}, `joining a swarm: ${problem}`);
    this.#problem = problem;
    if (problem === null || this.#isStopped) return;
    const timer = monotonic(clock);
    this.#cancelRetry = timer.wakeAt(after(timer.now(), retryMs), () => {
      void this.run(Math.min(2 * retryMs, retryMsMax));
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelRetry();
  }

  /** Returns the warning for `docker info` while the node has not joined. */
  warnings(): readonly string[] {
    if (this.#problem === null || this.#options.swarm.state() !== null) return [];
    return [`WARNING: this node has not joined its swarm yet: ${this.#problem}`];
  }

  /**
   * Tries to join. Returns the reason why the node has not joined, or null if there is nothing left
   * to do.
   */
  async #attempt(): Promise<string | null> {
    const { swarm, tokenFile, managers, log, findManager = findReachableManager } = this.#options;
    const token = await readToken(tokenFile);
    const usedToken = (await readChecked(this.#usedTokenPath)) as {
      readonly digest?: string;
    } | null;
    const digest = createHash("sha256").update(token).digest("hex");
    if (usedToken !== null && (token === "" || usedToken.digest === digest)) return null;
    if (swarm.state() !== null) {
      await writeChecked(this.#usedTokenPath, { digest });
      return null;
    }
    if (token === "") return `waiting for a token in ${tokenFile}`;
    if (token === this.#refusedToken) return this.#problem;
    try {
      // A join blocks other swarm commands, so it starts only when a manager responds.
      const address = await findManager(managers, parseTokenDigest(token));
      if (this.#isStopped) return null;
      await swarm.join({
        remoteAddresses: [address, ...managers.filter((other) => other !== address)],
        joinToken: token,
        listenAddress: "0.0.0.0:2377",
        advertiseAddress: "",
        dataPathAddress: "",
        availability: "active",
      });
    } catch (error) {
      if (!isRefusal(error)) throw error;
      this.#refusedToken = token;
      return `the token was refused: ${errorMessage(error)}; write a valid one to ${tokenFile}`;
    }
    await writeChecked(this.#usedTokenPath, { digest });
    log.info({ nodeId: swarm.state()?.nodeId }, "joined the swarm");
    await rm(tokenFile, { force: true }).catch((error: unknown) =>
      log.warn(
        { error },
        `the join token in ${tokenFile} could not be removed; remove it yourself`,
      ),
    );
    return null;
  }
}

/** Returns an empty string if the file does not exist. */
async function readToken(path: string): Promise<string> {
  try {
    return (await readFile(path, "utf8")).trim();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return "";
    throw failure(
      "unavailable",
      `reading the join token from ${path}: ${errorMessage(error)}`,
      error,
    );
  }
}

function isRefusal(error: unknown): boolean {
  return error instanceof ShoalError && error.code !== "unavailable" && error.code !== "internal";
}
