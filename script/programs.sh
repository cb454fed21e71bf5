# The programs that the build, the demo and the tests use, as PROGRAM:PACKAGE. PROGRAM is a name in PATH, or a pattern of a file.

compiler_programs=(cc:gcc /usr/include/stdio.h:libc6-dev)

# For the demo and the quick tier of the tests.
basic_programs=(
  ip:iproute2 nsenter:util-linux ps:procps openssl:openssl docker:docker.io
  # The HTTP proxy, and the database of the demo.
  haproxy:haproxy /usr/bin/sqlite3:sqlite3
  # The tests of volume copies: the protocol of earlier releases, file systems with clones and subvolumes, and extended attributes.
  rsync:rsync mkfs.xfs:xfsprogs mkfs.btrfs:btrfs-progs mkfs.ext4:e2fsprogs setfattr:attr /usr/sbin/setcap:libcap2-bin
  # The seccomp profile with which ours is compared.
  /usr/share/containers/seccomp.json:golang-github-containers-common
)

# For the other features of a node, the Rust integration tests, and the faults and drivers of `shoal machine`.
tool_programs=(
  nft:nftables newuidmap:uidmap
  readelf:binutils restic:restic arping:iputils-arping iptables-legacy:iptables wireguard-go:wireguard-go tcpdump:tcpdump strace:strace
  vde_switch:vde-switch wirefilter:vde-wirefilter '/usr/lib/*/faketime:libfaketime' dropbear:dropbear-bin ssh:openssh-client
  # The servers for certificates, mail and images.
  pebble:pebble /usr/lib/python3/dist-packages/aiosmtpd:python3-aiosmtpd docker-registry:docker-registry
)

# For building and signing a release.
release_programs=(gpg:gpg gpg-agent:gpg-agent rpmbuild:rpm createrepo_c:createrepo-c apt-ftparchive:apt-utils)

# For the base image of the tutorial's application.
tutorial_programs=(
  /usr/lib/python3/dist-packages/flask:python3-flask /usr/lib/python3/dist-packages/redis:python3-redis
  /usr/bin/gunicorn:gunicorn /usr/bin/pip3:python3-pip
)

# Real clients and workloads. Their tests are skipped without them. Debian's docker is one, whatever other one is in PATH.
client_programs=(
  /usr/bin/docker:docker.io /usr/bin/podman:podman /usr/bin/containerd:containerd /usr/bin/skopeo:skopeo
  /usr/bin/docker-compose:docker-compose /usr/bin/prometheus:prometheus /usr/bin/chromium:chromium /usr/bin/rclone:rclone
  /usr/bin/fusermount3:fuse3 /usr/bin/etcd:etcd-server /usr/bin/etcdctl:etcd-client
  /usr/bin/pg_ctlcluster:postgresql /usr/sbin/rsyslogd:rsyslog /usr/bin/redis-server:redis-server
  /usr/lib/python3/dist-packages/django:python3-django /usr/lib/python3/dist-packages/psycopg2:python3-psycopg2 "${tutorial_programs[@]}"
  # The pages of Glewlwyd, an OpenID Connect provider. script/setup unpacks its server.
  /usr/share/glewlwyd/webapp:glewlwyd-common
  /usr/bin/sudo:sudo /usr/bin/curl:curl zsh:zsh fish:fish xz:xz-utils bzip2:bzip2 zstd:zstd "${release_programs[@]}"
)

guest_programs=(qemu-system-x86_64:qemu-system-x86 qemu-img:qemu-utils mmdebstrap:mmdebstrap)
arm64_programs=(qemu-system-aarch64:qemu-system-arm mmdebstrap:mmdebstrap depmod:kmod aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu)
[ "$(uname -m)" = aarch64 ] || arm64_programs+=(/usr/aarch64-linux-gnu/lib/libc.a:libc6-dev-arm64-cross)

# Installs the Debian packages of the missing programs. If it cannot, it says why and fails.
install_programs() {
  local pair output missing=()
  for pair in "$@"; do
    case $pair in
      /*) compgen -G "${pair%:*}" ;;
      *) command -v "${pair%:*}" ;;
    esac >/dev/null || missing+=("${pair#*:}")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  command -v apt-get >/dev/null || { say "shoal: these Debian packages are missing, and there is no apt-get: ${missing[*]}"; return 1; }
  say "setup: installing Debian packages: ${missing[*]}"
  output=$({ apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"; } 2>&1 >/dev/null) ||
    { say "$output"; say "shoal: apt-get could not install these packages: ${missing[*]}"; return 1; }
}

require_programs() { install_programs "$@" || exit 1; }
