/** Shoal's package on a Debian host: installed, upgraded and started over ssh. */
import { copyFile, mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
import { run } from "../process.ts";
import { hostFolder } from "./host-files.ts";
import { type SshTarget, sshCommand } from "./ssh-command.ts";

const packagePath = "/var/cache/shoal-machine/shoal.deb";

/**
 * Installs the package, after any of its dependencies that the host lacks. Only earlier packages, which contain no Node.js,
 * recommend Debian's. The package does not start the daemon, because the machine's settings are already on the host.
 */
const installScript = `set -e
command -v dpkg > /dev/null || { echo "it is no Debian: there is no dpkg" >&2; exit 1; }
missing=
for name in $(dpkg-deb --field ${packagePath} Depends | tr , '\\n' | awk '{ print $1 }'); do
  dpkg-query --show --showformat '\${db:Status-Status}\\n' "$name" 2> /dev/null | grep -qx installed || missing="$missing $name"
done
if dpkg-deb --field ${packagePath} Recommends | grep -qw nodejs; then
  command -v node > /dev/null || missing="$missing nodejs"
fi
command -v ip > /dev/null || missing="$missing iproute2"
if [ -n "$missing" ]; then
  export DEBIAN_FRONTEND=noninteractive
  apt-get -q update >&2 && apt-get -q install -y --no-install-recommends $missing >&2
fi
dpkg --install ${packagePath} >&2
rm ${packagePath}
shoal --version
`;

/** Under systemd the package's own units, else shoal-core watches shoald. Containers go on while it starts again. */
const startScript = `set -e
if [ -d /run/systemd/system ]; then
  mkdir -p /etc/systemd/system/shoal.service.d
  printf '[Service]\\nExecStart=\\nExecStart=/bin/sh ${hostFolder}/daemon fd://\\n' > /etc/systemd/system/shoal.service.d/machine.conf
  systemctl daemon-reload
  systemctl enable --quiet shoal.socket shoal.service
  systemctl start shoal.socket
  systemctl restart shoal.service
elif pgrep -f '^shoal-core init --keep' > /dev/null; then
  pid=$(pgrep -f '^(/usr/lib/shoal/bin/)?node .*/shoald ' | head -n 1)
  if [ -n "$pid" ]; then
    kill -TERM "$pid"
    while kill -0 "$pid" 2> /dev/null; do sleep 0.1; done
  fi
else
  # An earlier installation of the package may have started a daemon without the machine's settings.
  if [ -e /run/shoald.pid ]; then /etc/init.d/shoal stop >&2; fi
  setsid shoal-core init --keep --restart -- sh ${hostFolder}/daemon unix:///run/shoal/shoal.sock >> /var/log/shoald.log 2>&1 < /dev/null &
fi
`;

/**
 * Copies what is below `root` to the host, installs the package and starts shoald with it. Answers the version.
 * Fine when all that was done before: then it is an upgrade.
 */
export async function installShoal(
  target: SshTarget,
  root: string,
  packageFile: string,
): Promise<string> {
  const copied = join(root, packagePath);
  await mkdir(join(copied, ".."), { recursive: true });
  await copyFile(packageFile, copied);
  await copyTree(target, root);
  await rm(copied);
  const version = await onHost(target, "installing Shoal", ["sh", "-c", installScript]);
  await startShoal(target);
  return version.trim();
}

/** Starts shoald, or starts it again. */
export async function startShoal(target: SshTarget): Promise<void> {
  await onHost(target, "starting shoald", ["sh", "-c", startScript]);
}

/** Everything below `root` goes below / there, as root's. */
export async function copyTree(target: SshTarget, root: string): Promise<void> {
  const unpack = asRoot(target, ["tar", "-C", "/", "--no-overwrite-dir", "-xf", "-"]);
  const pack = 'root=$1; shift; tar -C "$root" --owner=0 --group=0 -cf - . | "$@"';
  await must(target, "copying Shoal", [
    ...["sh", "-c", pack, "sh", root],
    ...sshCommand(target, unpack, false),
  ]);
}

/** Runs a program there as root. Answers its output; throws with its last words. */
export async function onHost(
  target: SshTarget,
  doing: string,
  argv: readonly string[],
): Promise<string> {
  return await must(target, doing, sshCommand(target, asRoot(target, argv), false));
}

function asRoot(target: SshTarget, argv: readonly string[]): readonly string[] {
  return target.user === "root" ? argv : ["sudo", "-n", ...argv];
}

async function must(target: SshTarget, doing: string, argv: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await run(argv);
  if (code === 0) return stdout;
  const said = (stderr || stdout).trim().split("\n").slice(-5).join("\n");
  throw failure(
    "internal",
    `${doing} on ${target.user}@${target.address}: ${said || `exit code ${code}`}`,
  );
}
