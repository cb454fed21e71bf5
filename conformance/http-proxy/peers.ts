/** Runs nginx and Traefik with the same sites and tasks as Shoal's proxy. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createDefaultCertificate } from "../../src/features/http/node/adapters/default-certificate.ts";
import { findFreePort } from "../../src/io/testing/free-port.ts";
import { isBystanderServed } from "./bystander.ts";
import { type Setup, setups, type Target } from "./layout.ts";
import { configureNginx, configureTraefik, type PeerOptions } from "./peer-configs.ts";

const cache = join(import.meta.dirname, "../../node_modules/.cache");
const startMsMax = 60_000;
const peers = [
  { name: "nginx", program: join(cache, "nginx/sbin/nginx"), configure: configureNginx },
  {
    name: "traefik",
    program: join(cache, "conda-clients/path/traefik"),
    configure: configureTraefik,
  },
];

export const hasPeers: boolean = peers.every(({ program }) => existsSync(program));

export class Peers {
  readonly #targets = new Map<Setup, Target[]>(setups.map((setup) => [setup, []]));
  readonly #children: ChildProcess[] = [];
  #directory: string | null = null;

  listTargets(setup: Setup): readonly Target[] {
    return this.#targets.get(setup) ?? [];
  }

  async start(listTasks: PeerOptions["listTasks"]): Promise<void> {
    if (!hasPeers) {
      throw new Error(
        `starting nginx and Traefik: ${cache} lacks one; run script/setup clients, or pass --alone`,
      );
    }
    const directory = await mkdtemp(join(tmpdir(), "shoal-peers-"));
    this.#directory = directory;
    await writeFile(join(directory, "site.pem"), await createDefaultCertificate(Date.now()));
    for (const { name, program, configure } of peers) {
      const listeners: [Setup, Target][] = [];
      for (const setup of setups) {
        const target = { name, httpPort: await findFreePort(), httpsPort: await findFreePort() };
        listeners.push([setup, target]);
        this.#targets.get(setup)?.push(target);
      }
      const { files, args } = configure({ directory, listeners, listTasks });
      for (const [file, text] of Object.entries(files))
        await writeFile(join(directory, file), text);
      await this.#launch(program, args, listeners[0]?.[1] as Target);
    }
  }

  async stop(): Promise<void> {
    for (const child of this.#children) {
      if (child.exitCode === null && child.kill("SIGKILL")) await once(child, "exit");
    }
    if (this.#directory !== null) await rm(this.#directory, { recursive: true, force: true });
  }

  async #launch(program: string, args: readonly string[], target: Target): Promise<void> {
    const child = spawn(program, args, { env: {} });
    this.#children.push(child);
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        output = `${output}${chunk}`.slice(-2_000);
      });
    }
    const deadline = Date.now() + startMsMax;
    while (!(await isBystanderServed(target))) {
      if (child.exitCode !== null || Date.now() > deadline) {
        throw new Error(`starting ${program}: it does not serve, and has printed: ${output}`);
      }
      await sleep(50);
    }
  }
}
