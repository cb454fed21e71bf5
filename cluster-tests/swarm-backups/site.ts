/** Servers that run this checkout and accept SSH logins, and the computer of their operator. */
import { createHash } from "node:crypto";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { defaultSocketPath } from "../../src/io/ssh/ssh-destination.ts";
import { must, type Outcome, programs, run, until } from "../lib/command.ts";
import { DebianHost } from "../lib/debian-host.ts";
import { LoneNode } from "../lib/lone-node.ts";

const commandMsMax = 400_000;
export const minioSettings: readonly string[] = [
  "MINIO_ROOT_USER=shoal",
  "MINIO_ROOT_PASSWORD=s3-secret-key",
  "MINIO_UPDATE=off",
  "MINIO_BROWSER=off",
];

export class Site {
  /** A directory that all hosts share, as they would a file server. */
  readonly folder: string;
  readonly computer: LoneNode;
  #servers: LoneNode[] = [];
  #lastNumber = 10;

  private constructor(folder: string, computer: LoneNode) {
    this.folder = folder;
    this.computer = computer;
  }

  static async create(): Promise<Site> {
    const folder = await mkdtemp("/var/tmp/shoal-restore-");
    await must("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", join(folder, "key")]);
    const computer = await LoneNode.create("computer");
    await installShoal(computer, `install -m 600 ${folder}/key /root/.ssh/id_ed25519`);
    return new Site(folder, computer);
  }

  /** Creates servers with a running daemon. No address is used twice. */
  async addServers(...names: string[]): Promise<LoneNode[]> {
    const added: LoneNode[] = [];
    for (const name of names)
      added.push(await LoneNode.create(name, ++this.#lastNumber, this.computer));
    this.#servers.push(...added);
    await Promise.all(
      added.map(async (node) => {
        await installShoal(
          node,
          `cp ${this.folder}/key.pub /root/.ssh/authorized_keys
mkdir -p "$(dirname ${defaultSocketPath})"; ln -s ${node.socket} ${defaultSocketPath}
dropbearkey -t ed25519 -f /run/host-key > /dev/null 2>&1; dropbear -r /run/host-key`,
        );
        await node.start();
      }),
    );
    return added;
  }

  async destroyServers(servers: readonly LoneNode[]): Promise<void> {
    this.#servers = this.#servers.filter((node) => !servers.includes(node));
    await Promise.all(servers.map((node) => node.destroy()));
  }

  /** Runs a script on the operator's computer, in the shared directory. */
  shell(script: string): Promise<Outcome> {
    const env = ["env", "-u", "DOCKER_HOST", "-u", "DOCKER_CONFIG", "HOME=/root"];
    const command = this.computer.enter(...env, "bash", "-c", `cd ${this.folder}; ${script}`);
    return run("nsenter", command, { timeoutMs: commandMsMax });
  }

  /** Runs `shoal` against a server, and returns its output. It must succeed. */
  async shoal(server: LoneNode, line: string): Promise<string> {
    const { code, out, err } = await this.shell(`shoal -H unix://${server.socket} ${line}`);
    if (code !== 0) throw new Error(`shoal ${line}: exit ${code}\n${out}${err}`);
    return out.trim();
  }

  createSwarm(servers: readonly LoneNode[], flags: string): Promise<Outcome> {
    const hosts = servers.map(({ address }) => `root@${address}`).join(" ");
    return this.shell(`shoal swarm create --accept-host-keys ${flags} ${hosts}`);
  }

  /** Writes `restic.env`, and returns the directory that has the repository's files. */
  async createRepository(kind: "directory" | "S3"): Promise<string> {
    const [directory, url] = [
      join(this.folder, "repository"),
      `http://${this.computer.address}:9000`,
    ];
    const lines =
      kind === "directory"
        ? [`RESTIC_REPOSITORY=${directory}`]
        : [
            `RESTIC_REPOSITORY=s3:${url}/backups`,
            "AWS_ACCESS_KEY_ID=shoal",
            "AWS_SECRET_ACCESS_KEY=s3-secret-key",
          ];
    await writeFile(
      join(this.folder, "restic.env"),
      [...lines, "RESTIC_PASSWORD=sesame\n"].join("\n"),
    );
    if (kind === "directory") return directory;
    await this.shell(
      `${minioSettings.join(" ")} minio server --address :9000 --certs-dir certs ${directory} > minio.log 2>&1 &`,
    );
    const isUp = async () =>
      (await this.shell(`curl --noproxy '*' -fs ${url}/minio/health/cluster`)).code === 0 || null;
    await until("MinIO", isUp, 60_000);
    return join(directory, "backups");
  }

  async destroy(): Promise<void> {
    await this.destroyServers([...this.#servers, this.computer]);
    await rm(this.folder, { recursive: true, force: true });
  }
}

/** Returns a checksum of the names and contents of all files. */
export async function hashTree(directory: string): Promise<string> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  const hash = createHash("sha256");
  const paths = entries
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
  for (const path of paths.sort()) hash.update(path).update(await readFile(path));
  return hash.digest("hex");
}

async function installShoal(node: LoneNode, script: string): Promise<void> {
  const host = await DebianHost.create(node);
  await host.sh(`mkdir -p -m 700 /root/.ssh
printf '#!/bin/sh\\nexec %s %s "$@"\\n' ${process.execPath} ${join(programs, "shoal")} > /usr/local/bin/shoal
chmod 755 /usr/local/bin/shoal
${script}`);
}
