/** Runs the production `shoal` command in simulated time. */
import type { Agent } from "node:http";
import { syncBuiltinESMExports } from "node:module";
import { Readable, Writable } from "node:stream";
import timers from "node:timers/promises";
import type { World } from "../../sim/world.ts";
import type { Terminal } from "../../src/cli/cli.ts";
import { EngineClient } from "../../src/cli/client.ts";
import { runShoal } from "../../src/cli/program.ts";
import { errorMessage } from "../../src/lib/errors.ts";
import { type Call, type Outcome, timedOutCode } from "../site.ts";
import { findDockerCommand } from "./docker.ts";

/** Runs a command and returns its exit code. Work that needs simulated time passes through `waitFor`. */
export type Program = (
  args: readonly string[],
  terminal: Terminal & { readonly agent: Agent },
  signal: AbortSignal,
  waitFor: <T>(work: Promise<T>) => Promise<T>,
) => Promise<number>;

const host = "unix:///simulated";

export const createClient = (agent: Agent): EngineClient =>
  new EngineClient({ kind: "unix", host, path: "/simulated" }, agent);

/** Returns the function that leaves the folder. The command finds no Git, which would run in real time. */
function enterProject(directory: string): () => void {
  const [previous, path] = [process.cwd(), process.env["PATH"]];
  process.chdir(directory);
  process.env["PATH"] = directory;
  return () => {
    process.chdir(previous);
    process.env["PATH"] = path;
  };
}

/** Runs one command at a time. Simulated time may pass only while it waits for a timer or a response. */
export class CommandRunner {
  readonly #world: World;
  #current: { waitCount: number } | null = null;

  constructor(world: World) {
    this.#world = world;
  }

  get isBusy(): boolean {
    return this.#current?.waitCount === 0;
  }

  /** `hasWritten` returns true once the command has changed the swarm. */
  async run(
    call: Call,
    connect: (onWait: (change: number) => void) => Agent,
    hasWritten: () => boolean,
    program: Program = runShoal,
  ): Promise<Outcome> {
    const world = this.#world;
    const current = { waitCount: 0 };
    const agent = connect((change) => {
      current.waitCount += change;
    });
    const waitFor = <T>(work: Promise<T>) => {
      current.waitCount += 1;
      return work.finally(() => {
        current.waitCount -= 1;
      });
    };
    const abort = new AbortController();
    const cancelLimit = world.schedule(world.after(call.timeoutMs), "command limit", () => {
      abort.abort();
      agent.destroy();
    });
    const restoreTimers = this.#simulateTimers(current);
    const leave = call.directory === undefined ? () => {} : enterProject(call.directory);
    this.#current = current;
    try {
      const outcome = await this.#execute(call, agent, hasWritten, (args, terminal) =>
        program(args, terminal, abort.signal, waitFor),
      );
      return abort.signal.aborted ? { ...outcome, code: timedOutCode } : outcome;
    } finally {
      this.#current = null;
      leave();
      restoreTimers();
      cancelLimit();
      agent.destroy();
    }
  }

  async #execute(
    { words: [, ...args], input = "", wantsPreamble }: Call,
    agent: Agent,
    hasWritten: () => boolean,
    start: (args: readonly string[], terminal: Parameters<Program>[1]) => Promise<number>,
  ): Promise<Outcome> {
    const dockerCommand = findDockerCommand(args);
    if (dockerCommand !== null) {
      return await dockerCommand(createClient(agent), input).then(
        () => ({ code: 0, out: "", err: "" }),
        (error: unknown) => ({ code: 1, out: "", err: errorMessage(error) }),
      );
    }
    const texts = { out: "", err: "" };
    let preamble = "";
    const collect = (name: keyof typeof texts) =>
      new Writable({
        write(chunk, _encoding, done) {
          texts[name] += String(chunk);
          if (wantsPreamble && name === "err" && !hasWritten()) preamble += String(chunk);
          done();
        },
      });
    const terminal = {
      out: collect("out"),
      err: collect("err"),
      input: () => Readable.from([Buffer.from(input)]),
      env: { DOCKER_HOST: host, DOCKER_CONFIG: "/nonexistent" },
      now: () => this.#world.now(),
      agent,
    };
    const code = await start(args, terminal);
    return { code, ...texts, ...(wantsPreamble && { preamble }) };
  }

  /**
   * Replaces the timers that the command sets. A `setTimeout` during a request is the server's, but a
   * command may sleep while a request for logs is open.
   */
  #simulateTimers(current: { waitCount: number }): () => void {
    const world = this.#world;
    const real = { setTimeout, clearTimeout, sleep: timers.setTimeout };
    const cancels = new WeakMap<object, () => void>();
    const simulate = (work: () => void, delayMs: number) => {
      const timer = { unref: () => timer };
      const end = () => {
        if (cancels.delete(timer)) current.waitCount -= 1;
      };
      const cancel = world.schedule(world.after(delayMs), "command timer", () => {
        end();
        work();
      });
      current.waitCount += 1;
      cancels.set(timer, () => {
        end();
        cancel();
      });
      return timer;
    };
    const set = (work: () => void, delayMs = 0) =>
      (current.waitCount > 0 ? real.setTimeout : simulate)(work, delayMs);
    const clear = (timer?: NodeJS.Timeout) =>
      ((timer && cancels.get(timer)) ?? (() => real.clearTimeout(timer)))();
    const sleep = async (delayMs: number, _value: unknown, options?: { signal?: AbortSignal }) => {
      await new Promise<void>((resolve) => simulate(resolve, delayMs));
      options?.signal?.throwIfAborted();
    };
    const install = (globals: object, promises: object) => {
      Object.assign(globalThis, globals);
      Object.assign(timers, promises);
      syncBuiltinESMExports();
    };
    install({ setTimeout: set, clearTimeout: clear }, { setTimeout: sleep });
    return () =>
      install(
        { setTimeout: real.setTimeout, clearTimeout: real.clearTimeout },
        { setTimeout: real.sleep },
      );
  }
}
