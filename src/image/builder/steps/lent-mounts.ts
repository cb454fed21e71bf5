/** Secrets and SSH agents that a client lends to one command. */
import { chmod, chown, mkdir, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { basename, join } from "node:path";
import { pipeline } from "node:stream";
import type { BuildClient } from "../../../backend/builds.ts";
import { mountFileSystem, unmountFileSystem } from "../../../io/files/mount.ts";
import { failure } from "../../../lib/errors.ts";
import type { Mount } from "../../../model/task.ts";
import type { RunMount } from "../../dockerfile/run-mount.ts";
import { plain } from "./run-mounts.ts";

/** Largest secret, in bytes (BuildKit's limit). */
const secretBytesMax: number = 500 * 1024;

export interface Lent {
  readonly mounts: readonly Mount[];
  readonly env: readonly string[];
  /** Ends what the command was lent. */
  readonly release: () => Promise<void>;
}
type Part = Omit<Lent, "release"> & { readonly close?: () => void };
const nothing: Part = { mounts: [], env: [] };

/** Makes what the mounts of type secret and ssh mean, in the new directory `place`. */
export async function openLentMounts(
  client: BuildClient | null,
  mounts: readonly RunMount[],
  place: string,
): Promise<Lent> {
  const wanted = mounts.filter(({ type }) => type === "secret" || type === "ssh");
  const parts: Part[] = [];
  let isMounted = false;
  const release = async () => {
    for (const { close } of parts) close?.();
    if (isMounted) await unmountFileSystem(place);
  };
  try {
    if (client !== null && wanted.length > 0) {
      await mkdir(place, { mode: 0o700 });
      // In memory: no disk is to have a secret.
      const options = ["mode=0700", `size=${(wanted.length + 1) * secretBytesMax}`];
      await mountFileSystem({ type: "tmpfs", source: "tmpfs", target: place, options });
      isMounted = true;
    }
    for (const [at, mount] of wanted.entries()) {
      const open = mount.type === "secret" ? openSecret : openAgent;
      const part = client === null ? null : await open(client, mount, join(place, String(at)), at);
      if (part === null && mount.isRequired) {
        throw failure("invalid", `${mount.type} ${nameOf(mount)}: not found`);
      }
      parts.push(part ?? nothing);
    }
  } catch (error) {
    await release();
    throw error;
  }
  const all = { mounts: parts.flatMap((one) => one.mounts), env: parts.flatMap((one) => one.env) };
  return { ...all, release };
}

function nameOf({ type, id, target, env }: RunMount): string {
  if (id !== "") return id;
  return type === "ssh" ? "default" : basename(target) || (env ?? "");
}

async function openSecret(
  client: BuildClient,
  mount: RunMount,
  path: string,
): Promise<Part | null> {
  const name = nameOf(mount);
  if (name === "") throw failure("invalid", "a mount of type secret needs an id or a target");
  const secret = await client.secret(name);
  if (secret === null) return null;
  if (secret.byteLength > secretBytesMax) {
    throw failure("invalid", `secret ${name} has more than ${secretBytesMax} bytes`);
  }
  const env = mount.env === null ? [] : [`${mount.env}=${new TextDecoder().decode(secret)}`];
  if (mount.env !== null && mount.target === "") return { mounts: [], env };
  await writeFile(path, secret);
  await own(path, mount, 0o400);
  return { mounts: [bound(path, mount.target || `/run/secrets/${basename(name)}`, true)], env };
}

async function openAgent(
  client: BuildClient,
  mount: RunMount,
  path: string,
  at: number,
): Promise<Part | null> {
  const name = nameOf(mount);
  if (!(await client.hasAgent(name))) return null;
  const server = createServer((socket) => {
    // Either side may end first; the command sees it at its socket.
    const agent = client.agent(name);
    pipeline(socket, agent, socket, () => {});
  });
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen(path, resolve);
  });
  await own(path, mount, 0o600);
  const target = mount.target || `/run/buildkit/ssh_agent.${at}`;
  return {
    mounts: [bound(path, target, false)],
    env: [`SSH_AUTH_SOCK=${target}`],
    close: () => server.close(),
  };
}

async function own(path: string, { mode, uid, gid }: RunMount, usual: number): Promise<void> {
  await chmod(path, mode ?? usual);
  await chown(path, uid, gid);
}

function bound(source: string, target: string, readOnly: boolean): Mount {
  return { ...plain, kind: "bind", source, target, readOnly };
}
