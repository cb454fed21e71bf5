/**
 * The scripts that check a node and install the package. They use only the host's programs and the
 * Engine API's jobs, so they work on nodes of every supported release.
 */

/** The engine label that names a program which replaces the host's systemd and package manager. */
export const upgradeCommandLabel = "shoal.upgrade-command";

/**
 * Runs in the job's container, where the node's root is /host. The arguments are `check` or
 * `install`, the node's ID, and the node's upgrade command, which may be empty.
 */
export const containerScript: string = `set -eu
mode=$1 node=$2 command=$3
fail() { echo "$*"; exit 1; }
if [ -z "$command" ]; then
  alternative="and it has no engine label ${upgradeCommandLabel}"
  for marker in run/systemd/container run/.containerenv .dockerenv; do
    [ ! -e "/host/$marker" ] || fail "it runs in a container, $alternative"
  done
  [ -d /host/run/systemd/system ] || fail "it is not a host with systemd, $alternative"
fi
directory=$(chroot /host mktemp -d /var/tmp/shoal-upgrade.XXXXXX)
trap 'rm -rf "/host$directory"' EXIT
cp /upgrade/shoal.* /upgrade/host.sh "/host$directory"
if [ -n "$command" ]; then
  chroot /host "$command" "$mode" "$directory"
  exit
fi
# The unit is independent of this container and of the daemon, so nothing interrupts the package manager.
unit=shoal-upgrade
[ "$mode" = install ] || unit=\${directory##*/}
output=$(chroot /host systemd-run --quiet --wait --collect --unit "$unit" /bin/sh "$directory/host.sh" "$mode" "$node" 2>&1) ||
  fail "$(cat "/host$directory/cause" 2>/dev/null || echo "systemd-run failed: $output")"
`;

/** Runs in a transient systemd unit. It leaves the reason for a failure in the file `cause`. */
export const hostScript = `set -eu
mode=$1 node=$2
cd "\${0%/*}"
trap 'rm -f shoal.deb shoal.rpm' EXIT
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
fail() { echo "$*" | tee cause; exit 1; }
run() {
  status=0
  "$@" >output 2>&1 || status=$?
  cat output
  return $status
}
report() { fail "$1 failed: $(tail -n 4 output)"; }
daemon() { systemctl show --value -p MainPID shoal.service; }

[ ! -e /etc/shoal/machine/daemon ] || fail 'it is managed by "shoal machine", so use "shoal machine upgrade"'
systemctl is-active --quiet shoal.service &&
  [ "$(/usr/bin/shoal -H unix:///run/shoal/shoal.sock info --format '{{.Swarm.NodeID}}')" = "$node" ] ||
  fail "its daemon is not the systemd service of its host"
if dpkg-query --search /usr/bin/shoald >/dev/null 2>&1; then format=deb
elif rpm --query --file /usr/bin/shoald >/dev/null 2>&1; then format=rpm
else fail "Shoal was not installed from a .deb or an .rpm there"
fi
[ -e shoal.$format ] || fail "it needs the .$format of this version; add it with --package"

# Neither package manager downgrades or removes a package with these options.
apt="apt-get install --yes --no-remove -o DPkg::Lock::Timeout=120 -o Dpkg::Options::=--force-confold"
before=$(daemon)
case $mode-$format in
  check-deb) run $apt --simulate ./shoal.deb || report apt-get ;;
  check-rpm) run rpm --checksig --nosignature shoal.rpm || report rpm ;;
  install-deb) run $apt ./shoal.deb || { run apt-get update; run $apt ./shoal.deb; } || report apt-get ;;
  install-rpm) run dnf --assumeyes --setopt='*.skip_if_unavailable=1' upgrade ./shoal.rpm || report dnf ;;
esac
# The package restarts the daemon, unless it was already installed or the host's policy forbids that.
[ "$mode" = check ] || [ "$(daemon)" != "$before" ] || run systemctl restart shoal.service || report systemctl
`;
