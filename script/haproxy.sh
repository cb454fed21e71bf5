# Unpacks the HAProxy of other Debian releases, with their libraries, for the tests of the proxy.

# Each entry is NAME:SUITE, or NAME:SUITE:BASE if the suite takes its libraries from another one.
# Debian keeps its newest HAProxy in experimental, or in sid if experimental has none.
haproxy_ends=(oldest:bookworm newest:experimental:sid)
haproxy_between=(3.0:trixie 3.2:forky)

# The program becomes $haproxy_cache/NAME/usr/sbin/haproxy. Nothing is installed on the host.
provide_haproxy() {
  local name suites mirror
  IFS=: read -r name suites <<<"$1"
  local root=$haproxy_cache/$name
  # The program names its loader by the full path, so it stops working if the checkout is moved.
  if [ -e "$root/.unpacked" ] && "$root/usr/sbin/haproxy" -v >/dev/null 2>&1; then return; fi
  install_programs patchelf:patchelf || return
  mirror=$(find_debian_mirror) || { say "shoal: apt has no source for Debian's packages"; return 1; }
  say "setup: unpacking the HAProxy of Debian ${suites%%:*} in $root"
  rm -rf "$root"
  mkdir -p "$root/apt/lists/partial" "$root/apt/archives/partial"
  for suite in ${suites//:/ }; do
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main"
  done >"$root/apt/sources.list"
  (cd "$root/apt" && download_haproxy) >&2 || return
  for package in "$root"/apt/*.deb; do dpkg-deb -x "$package" "$root" || return; done
  rm -r "$root/apt"
  local loader libraries
  loader=$(find "$root" -type f -name 'ld-linux*.so.*' -print -quit)
  libraries=$(find "$root/lib" "$root/usr/lib" -maxdepth 1 -name '*-linux-gnu' -printf '%p:' 2>/dev/null || true)
  # An RPATH, unlike a RUNPATH, also applies to the libraries' own libraries.
  patchelf --set-interpreter "$loader" --force-rpath --set-rpath "${libraries%:}" "$root/usr/sbin/haproxy" &&
    "$root/usr/sbin/haproxy" -v >/dev/null && touch "$root/.unpacked"
}

find_debian_mirror() {
  local query=(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian')
  # A container image has no package lists.
  [ -n "$("${query[@]}")" ] || apt-get update -qq >&2
  "${query[@]}" | grep -m 1 .
}

# Downloads HAProxy and its libraries into the working directory, which has apt's sources and lists.
download_haproxy() {
  local apt=(
    -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists"
    -o Dir::State::Status=/dev/null -o "Dir::Cache=$PWD" -o Dir::Cache::pkgcache=pkgcache.bin
    -o Acquire::Languages=none -o APT::Sandbox::User=root
  )
  timeout 300 apt-get "${apt[@]}" update || return
  local version packages
  version=$(apt-cache "${apt[@]}" madison haproxy | awk '{ print $3; exit }')
  packages=$(apt-cache "${apt[@]}" show "haproxy=$version" | grep '^Depends:' | grep -oE '\blib[a-z0-9.+-]+')
  packages=$(apt-get "${apt[@]}" install --print-uris --no-install-recommends $packages | awk '{ sub(/_.*/, "", $2); print $2 }')
  timeout 300 apt-get "${apt[@]}" download "haproxy=$version" $packages
}
