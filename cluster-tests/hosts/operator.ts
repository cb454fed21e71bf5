/** The person who runs `shoal swarm create` against the guests. */
import { chmod, mkdtemp, rm } from "node:fs/promises";
import { onTestFinished } from "vitest";
import { must, type Outcome, run } from "../lib/command.ts";
import { stepMs } from "./guest.ts";

/** Creates a user who exists only in the mount namespace of each script. */
export async function createOperator(): Promise<{
  home: string;
  shell(script: string): Promise<Outcome>;
}> {
  const home = await mkdtemp("/var/tmp/shoal-operator-");
  onTestFinished(() => rm(home, { recursive: true, force: true }));
  await chmod(home, 0o755);
  const id = 47_110;
  const prepare = `cd "$0"; { cat /etc/passwd; echo "ana:x:${id}:${id}::$0:/bin/sh"; } > passwd
mkdir .ssh; ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519; chown -R ${id} .`;
  await must("sh", ["-ec", prepare, home]);
  const enter = `mount --bind "$0/passwd" /etc/passwd; cd "$0"
exec setpriv --reuid=${id} --regid=${id} --clear-groups --reset-env bash -c "$1"`;
  const shell = (script: string) =>
    run("unshare", ["--mount", "sh", "-ec", enter, home, script], { timeoutMs: 3 * stepMs });
  return { home, shell };
}
