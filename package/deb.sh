# The function of script/package that builds the Debian package. It adds its own files to $tree, so it runs last.

build_deb() {
  local libraries home=$tree/usr/lib/shoal file=$into/shoal_${package_version}_$arch.deb
  mkdir -p "$tree"/{DEBIAN,lib/systemd/system}
  install -m 644 package/shoal{.service,.socket,-containers.service} "$tree/lib/systemd/system"
  install -m 755 package/debian/{postinst,prerm,postrm} "$tree/DEBIAN"
  install -D -m 644 package/shoal.cil "$tree/usr/share/selinux/packages/shoal.cil"
  install -D package/shoal.init "$tree/etc/init.d/shoal"
  install -D -m 644 package/needrestart.conf "$tree/etc/needrestart/conf.d/shoal.conf"
  printf '%s\n' /etc/init.d/shoal /etc/needrestart/conf.d/shoal.conf > "$tree/DEBIAN/conffiles"

  libraries=$(find "$home" -type f \( -name node -o -name shoal-core -o -name '*.so.*' -o -name '*.node' \) ! -name '*musl*' | list_dependencies)
  case $libraries in *libnode*)
    say "package: this Node.js is linked against the distribution's libnode, so the .deb installs only on that release; an official Node.js binary avoids that" ;;
  esac
  # Ubuntu 22.04 has an earlier restic and HAProxy, so the versions that backups and routes need are only recommended.
  # The package arping conflicts with iputils-arping, and the installation must not remove it.
  cat > "$tree/DEBIAN/control" <<END
Package: shoal
Version: $package_version
Architecture: $arch
Maintainer: The Shoal authors
Section: admin
Priority: optional
Installed-Size: $(du -sk "$tree/usr" | cut -f1)
Depends: $libraries, init-system-helpers (>= 1.54), iproute2, haproxy, iputils-arping | arping, rsync (>= 3.1.3), restic
Recommends: iptables, ca-certificates, openssh-client, restic (>= 0.14), haproxy (>= 2.6)
Suggests: docker-cli | docker.io, wireguard-go
Node-Version: $node_version
Description: $description
 Services on a swarm of machines, driven by the docker command.
 The package contains Node.js $node_version. Volume backups need restic 0.14 or later,
 and HTTP routes need HAProxy 2.6 or later.
END
  # The default, xz, is several times slower on a file as large as Node.js.
  dpkg-deb --build -Zgzip -z"$compression" --root-owner-group "$tree" "$file" >/dev/null
  say "package: $file"
}

# Prints the Depends field for the ELF files that standard input lists. dpkg-shlibdeps would ask for the versions of the build host,
# and for the other architecture's packages in a cross build.
list_dependencies() {
  local files library glibc packages=()
  mapfile -t files
  glibc=$(readelf --version-info "${files[@]}" | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p' | sort -V | tail -n 1)
  for library in $(readelf --dynamic "${files[@]}" | sed -n 's/.*(NEEDED).*\[\(.*\)\]$/\1/p' | sort -u); do
    [ ! -e "$tree/usr/lib/shoal/lib/$library" ] || continue
    case $library in
      ld-linux-* | libc.so.6 | libm.so.6 | libdl.so.2 | libpthread.so.0 | librt.so.1) packages+=("libc6 (>= $glibc)") ;;
      libstdc++.so.6) packages+=(libstdc++6) ;;
      libgcc_s.so.1) packages+=(libgcc-s1) ;;
      libatomic.so.1) packages+=(libatomic1) ;;
      libnode.so.*) packages+=("libnode${library##*.} (>= 26)") ;;
      *) die "Node.js needs $library, whose Debian package is not known: set SHOAL_NODE to an official Node.js binary" ;;
    esac
  done
  printf '%s\n' "${packages[@]}" | sort -u | paste -sd, | sed 's/,/, /g'
}
