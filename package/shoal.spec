# script/package builds the files, and defines the macros whose names start with shoal_ and node_.
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w%{shoal_compression}.gzdio

Name: shoal
Version: %{shoal_version}
Release: 1
Summary: %{shoal_summary}
License: Apache-2.0
# The libraries beside Node.js are private, so they must not be offered to other packages.
AutoReqProv: no
Provides: bundled(nodejs) = %{node_version}
Requires: glibc >= 2.28, libstdc++, libatomic, systemd, util-linux, tar, findutils, iproute, iputils, haproxy
# restic is in EPEL, which not every host has, and some supported releases have an earlier HAProxy.
Recommends: restic >= 0.14, haproxy >= 2.6, iptables-nft, ca-certificates, openssh-clients

%description
Services on a swarm of machines, driven by the docker command.
The package contains Node.js %{node_version}. Volume backups need restic 0.14 or later,
and HTTP routes need HAProxy 2.6 or later.

%install
cp -a "%{shoal_tree}/usr" "%{buildroot}"
install -D -m 644 -t "%{buildroot}/usr/lib/systemd/system" "%{shoal_units}"/shoal.service "%{shoal_units}"/shoal.socket "%{shoal_units}"/shoal-containers.service

# A failed start does not fail the installation, which would block the host's other package operations.
%post
[ "$1" = 1 ] || exit 0
systemctl --quiet enable shoal.service || echo "shoal: shoal.service could not be enabled." >&2
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
systemctl start shoal.service || echo "shoal: The daemon did not start. Run \"journalctl -u shoal\" for the reason." >&2

%preun
[ "$1" = 0 ] || exit 0
systemctl --quiet disable shoal.service || true
if [ -d /run/systemd/system ]; then
  systemctl stop shoal.service shoal.socket shoal-containers.service ||
    echo "shoal: The daemon could not be stopped. Run \"systemctl status shoal\" for the reason." >&2
fi
/usr/bin/shoald --remove-http-proxy || echo "shoal: The HTTP proxy could not be removed. It ends at the next reboot." >&2
echo "shoal: Removing the package does not stop containers or delete the data root." >&2

# After an upgrade, the daemon is restarted if it runs. The socket never is, because containers that mount it would lose it.
%postun
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
[ "$1" != 0 ] || exit 0
systemctl try-restart shoal.service || echo "shoal: The daemon did not start. Run \"journalctl -u shoal\" for the reason." >&2

%files
%defattr(-,root,root,-)
/usr/bin/shoal*
/usr/lib/shoal
/usr/lib/systemd/system/shoal*
%doc /usr/share/doc/shoal
/usr/share/man/man*/shoal*
/usr/share/bash-completion/completions/*
/usr/share/fish/*/*
/usr/share/zsh/*/*
