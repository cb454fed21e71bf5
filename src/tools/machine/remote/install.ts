/** Installs, upgrades and starts Shoal's package on a Debian host over SSH. */
import { copyFile, mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import { run } from "../process.ts";
import { hostDirectory } from "./host-files.ts";
import { type SshTarget, sshCommand } from "./ssh-command.ts";

const packagePath = "/var/cache/shoal-machine/shoal.deb";

/**
 * Installs any missing dependencies and then the package. Earlier packages do not bundle Node.js,
 * so Debian's nodejs package is installed for them. Installing the package does not start the
 * daemon, because the package detects the machine's settings on the host.
 */
const installScript = `set -e
command -v dpkg > /dev/null || { echo "this is not a Debian system: dpkg is missing" >&2; exit 1; }
missing=
for names in $(dpkg-deb --field ${packagePath} Depends | sed 's/([^)]*)//g; s/ //g' | tr , ' '); do
  dpkg-query --show --showformat '\${db:Status-Status}\\n' $(echo "$names" | tr '|' ' ') 2> /dev/null |
    grep -qx installed || missing="$missing \${names%%|*}"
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

/**
 * Starts or restarts shoald. On a host with systemd, it uses the package's units. On other hosts,
 * shoal-core supervises the daemon. Containers keep running during a restart.
 */
const startScript = `set -e
if [ -d /run/systemd/system ]; then
  mkdir -p /etc/systemd/system/shoal.service.d
  printf '[Service]\\nExecStart=\\nExecStart=/bin/sh ${hostDirectory}/daemon fd://\\n' > /etc/systemd/system/shoal.service.d/machine.conf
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
  setsid shoal-core init --keep --restart -- sh ${hostDirectory}/daemon unix:///run/shoal/shoal.sock >> /var/log/shoald.log 2>&1 < /dev/null &
fi
`;

/**
 * Copies the files in `root` to the host, installs the package, and starts shoald. Returns the
 * installed version. If Shoal is already installed, this upgrades it.
 */
export async function installShoal(
  target: SshTarget,
  root: string,
  packageFile: string,
): Promise<string> {
  const stagedPackage = join(root, packagePath);
  await mkdir(join(stagedPackage, ".."), { recursive: true });
  await copyFile(packageFile, stagedPackage);
  await copyTree(target, root);
  await rm(stagedPackage);
  const version = await runOnHost(target, "installing Shoal", ["sh", "-c", installScript]);
  await startShoal(target);
  return version.trim();
}

/** Starts or restarts shoald. */
export async function startShoal(target: SshTarget): Promise<void> {
  await runOnHost(target, "starting shoald", ["sh", "-c", startScript]);
}

/**
 * Pipes the files below a directory into a command. The archive has no directories, because tar would
 * close the host's own, such as `/`, to other users until it has finished.
 */
export const packScript =
  'root=$1; shift; (cd "$root" && find . ! -type d | tar --owner=0 --group=0 -cf - -T -) | "$@"';

/** Copies the contents of `root` to the host's root directory, owned by root. */
export async function copyTree(target: SshTarget, root: string): Promise<void> {
  const unpack = asRoot(target, ["tar", "-C", "/", "--no-overwrite-dir", "-xf", "-"]);
  await runOrThrow(target, "copying Shoal", [
    ...["sh", "-c", packScript, "sh", root],
    ...sshCommand(target, unpack, false),
  ]);
}

/**
 * Runs a command on the host as root and returns its output. If it fails, throws with its last
 * lines of output.
 */
export async function runOnHost(
  target: SshTarget,
  operation: string,
  argv: readonly string[],
): Promise<string> {
  return await runOrThrow(target, operation, sshCommand(target, asRoot(target, argv), false));
}

function asRoot(target: SshTarget, argv: readonly string[]): readonly string[] {
  return target.user === "root" ? argv : ["sudo", "-n", ...argv];
}

async function runOrThrow(
  target: SshTarget,
  operation: string,
  argv: readonly string[],
): Promise<string> {
  const { code, stdout, stderr } = await run(argv);
  if (code === 0) return stdout;
  const lastLines = (stderr || stdout).trim().split("\n").slice(-5).join("\n");
  throw failure(
    "internal",
    `${operation} on ${target.user}@${target.address}: ${lastLines || `exit code ${code}`}`,
  );
}
