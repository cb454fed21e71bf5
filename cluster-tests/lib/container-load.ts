/**
 * Clients that continuously create, run and remove containers, and check the final state of each.
 * If a response is lost, the client inspects the current state and continues from there, as a
 * container supervisor would.
 */
import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import type { SimRandom } from "../../sim/random.ts";
import type { ApiAnswer } from "./api-request.ts";
import type { LoneNode } from "./lone-node.ts";

/** The timeout for one client step, including any kills during it, in milliseconds. */
const stepMsMax = 60_000;
/**
 * Each container holds a directory named after its address while it runs. If that directory already
 * exists, the address is a duplicate.
 */
const takeAddress =
  "a=/runs/at-$(ip -4 -o addr show eth0 | sed 's/.*inet //; s|/.*||'); mkdir $a || echo $a >>/runs/doubled";
const leaveAddress = "rmdir $a";
/** The interval for polling a container, in milliseconds. */
const lookEveryMs = 50;

interface Inspected {
  readonly Id: string;
  readonly RestartCount: number;
  readonly State: {
    readonly Status: string;
    readonly ExitCode: number;
    readonly Pid: number;
    readonly Error: string;
  };
}
interface Kind {
  readonly script: string;
  readonly host: Readonly<Record<string, unknown>>;
  /**
   * The expected final status, exit code and number of runs. Null means that the container removes
   * itself.
   */
  readonly comesTo: {
    readonly status: string;
    readonly code: number;
    readonly runs: number;
  } | null;
}

export class ContainerLoad {
  readonly #node: LoneNode;
  readonly #name: string;
  readonly #random: SimRandom;
  /**
   * The directory in which each run of a container appends a line to a file named after the
   * container.
   */
  readonly #runs: string;
  #made = 0;
  /** The containers that must keep running until the end, by name. */
  readonly lasting: Map<string, string> = new Map();

  /** The containers are named NAME1, NAME2 and so on. */
  constructor(node: LoneNode, name: string, random: SimRandom) {
    this.#node = node;
    this.#name = name;
    this.#random = random;
    this.#runs = join(node.folder, `runs-${name}`);
  }

  get made(): number {
    return this.#made;
  }

  /** Returns the addresses that two containers held at the same time. */
  async doubled(): Promise<string> {
    return await readFile(join(this.#runs, "doubled"), "utf8").catch(() => "");
  }

  /** Runs one container lifecycle after another while `isWanted` returns true. */
  async client(isWanted: () => boolean): Promise<void> {
    await mkdir(this.#runs, { recursive: true });
    while (isWanted()) await this.#life(`${this.#name}${++this.#made}`);
  }

  async #life(name: string): Promise<void> {
    const kind = this.#drawKind();
    const id = await this.#create(name, kind);
    await this.#start(name);
    if (kind.comesTo === null) {
      await settled(`${name} to be gone`, async () => !(await this.#inspect(name)));
      await this.#expectRuns(name, 1);
      return;
    }
    const { status, code, runs } = kind.comesTo;
    const wanted = `${status} ${code} after ${runs - 1} restarts`;
    await settled(`${name} (${kind.script}) to be ${wanted}`, async () => {
      const found = await this.#inspect(name);
      if (found === null) throw new Error(`${name} is lost`);
      const { RestartCount, State } = found;
      const is = `${State.Status} ${State.ExitCode} after ${RestartCount} restarts`;
      return is === wanted || `${is} ${State.Error}`;
    });
    await this.#expectRuns(name, runs);
    if (status === "running") this.lasting.set(name, id);
    else await this.remove(name);
  }

  #drawKind(): Kind {
    const code = 1 + this.#random.below(100);
    const pause = (this.#random.below(6) / 10).toFixed(1);
    const ends = `sleep ${pause}; ${leaveAddress}; exit ${code}`;
    const kinds: readonly Kind[] = [
      { script: ends, host: {}, comesTo: { status: "exited", code, runs: 1 } },
      {
        script: `${leaveAddress}; exit ${code}`,
        host: {},
        comesTo: { status: "exited", code, runs: 1 },
      },
      { script: ends, host: { AutoRemove: true }, comesTo: null },
      {
        script: ends,
        host: { RestartPolicy: { Name: "on-failure", MaximumRetryCount: 2 } },
        comesTo: { status: "exited", code, runs: 3 },
      },
    ];
    // A few long-running containers are enough to verify that they survive.
    if (this.lasting.size < 5 && this.#random.below(4) === 0) {
      const host = { RestartPolicy: { Name: this.#random.below(2) === 0 ? "always" : "no" } };
      return { script: "exec sleep 1d", host, comesTo: { status: "running", code: 0, runs: 1 } };
    }
    return this.#random.pick(kinds);
  }

  async #create(name: string, { script, host }: Kind): Promise<string> {
    const body = {
      Image: "busybox",
      Cmd: ["sh", "-c", `${takeAddress}; echo run >>/runs/${name}; ${script}`],
      HostConfig: { Binds: [`${this.#runs}:/runs`], ...host },
    };
    let id = "";
    await settled(`${name} to be created`, async () => {
      const answer = await this.#call("POST", `/containers/create?name=${name}`, body);
      // A name conflict means that an earlier request succeeded, but its response was lost.
      if (answer?.status === 409) id = (await this.#inspect(name))?.Id ?? "";
      else if (answer?.status === 201) id = (JSON.parse(answer.text) as { Id: string }).Id;
      else return refused(answer);
      return id !== "";
    });
    return id;
  }

  /** Retries until the container has started, without ever starting it twice. */
  async #start(name: string): Promise<void> {
    await settled(`${name} to be started`, async () => {
      const answer = await this.#call("POST", `/containers/${name}/start`);
      if (answer?.status === 204 || answer?.status === 304) return true;
      const why = refused(answer);
      const found = await this.#inspect(name);
      return found === null || found.State.Status !== "created" || why;
    });
  }

  async remove(name: string): Promise<void> {
    await settled(`${name} to be removed`, async () => {
      const answer = await this.#call("DELETE", `/containers/${name}?force=1`);
      return answer?.status === 204 || answer?.status === 404 || refused(answer);
    });
  }

  /** Inspects a container. Returns null if it does not exist. */
  async #inspect(name: string): Promise<Inspected | null> {
    let found: Inspected | null = null;
    await settled(`${name} to be inspected`, async () => {
      const answer = await this.#call("GET", `/containers/${name}/json`);
      if (answer?.status === 200) found = JSON.parse(answer.text) as Inspected;
      return answer?.status === 200 || answer?.status === 404 || refused(answer);
    });
    return found;
  }

  async #expectRuns(name: string, wanted: number): Promise<void> {
    await settled(`${name} to have run ${wanted} times`, async () => {
      // A container that has just started may not have written its line yet.
      const text = await readFile(join(this.#runs, name), "utf8").catch(() => "");
      const runs = text.split("\n").length - 1;
      if (runs > wanted) throw new Error(`${name} ran ${runs} times instead of ${wanted}`);
      return runs === wanted || `${runs} runs`;
    });
  }

  /** Sends a request. Returns null if the daemon was down or died before responding. */
  async #call(method: string, path: string, body?: unknown): Promise<ApiAnswer | null> {
    return await this.#node.call(method, path, body).catch(() => null);
  }
}

/**
 * Allows a retry only if the daemon is down. Any other error fails the test, because a core crash
 * must not fail a request.
 */
function refused(answer: ApiAnswer | null): string {
  if (answer === null) return "no answer";
  throw new Error(`refused with ${answer.status}: ${answer.message}`);
}

/**
 * Polls until `look` returns true. Any other result is reported on timeout, and an exception ends
 * the wait immediately.
 */
async function settled(what: string, look: () => Promise<boolean | string>): Promise<void> {
  const started = Date.now();
  for (;;) {
    const found = await look();
    if (found === true) return;
    if (Date.now() - started > stepMsMax) {
      throw new Error(`waited ${stepMsMax} ms in vain for ${what}: ${found}`);
    }
    await new Promise((next) => setTimeout(next, lookEveryMs));
  }
}
