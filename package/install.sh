#!/bin/sh
# Installs Shoal @VERSION@. The script only downloads and verifies the shoal command, which does the rest.
set -eu

url=@URL@
version=@VERSION@
checksums="@CHECKSUMS@"

usage="Usage:
  sudo sh install.sh [OPTIONS]   Check this server, install Shoal, and create a swarm of one node.
                                 The options are those of 'shoal swarm create'.
  sh install.sh --client [DIR]   Install only the shoal command, in DIR/bin. The default is ~/.local."

die() { echo "install.sh: $*" >&2; exit 1; }

download() {
  case $(uname -sm) in
    "Linux x86_64") file=shoal-$version-linux-amd64.tar.gz ;;
    "Linux aarch64") file=shoal-$version-linux-arm64.tar.gz ;;
    *) die "servers must run Linux on amd64 or arm64, not $(uname -sm). For the client alone, install Node.js 26 and run: npm install -g $url/shoal-client-$version.tgz" ;;
  esac
  case $checksums in *" $file"*) ;; *) die "$url has no package of Shoal $version for $(uname -m)" ;; esac
  for program in curl tar sha256sum; do command -v $program >/dev/null || die "$program is missing: install it, and run this script again"; done
  # /tmp often does not allow programs to run.
  mkdir -p "$1"
  work=$(mktemp -d "$1/shoal-install.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  trap 'exit 130' INT TERM HUP
  echo "Downloading $url/$file" >&2
  curl --fail --silent --show-error --location --connect-timeout 30 --speed-time 60 --output "$work/$file" "$url/$file" ||
    die "could not download $url/$file"
  case $checksums in
    *"$(cd "$work" && sha256sum "$file")"*) ;;
    *) die "the checksum of $url/$file is wrong. Nothing was installed. Download this script again." ;;
  esac
  tar -C "$work" --no-same-owner -xzf "$work/$file"
  # The official build of Node.js needs this library, which minimal systems lack.
  if ldd "$work/lib/shoal/bin/node" 2>/dev/null | grep -q 'libatomic.*not found'; then
    die "the library libatomic is missing: install the package libatomic1 (Debian, Ubuntu) or libatomic, and run this script again"
  fi
}

install_client() {
  mkdir -p "$1/bin"
  prefix=$(cd "$1" && pwd)
  home=$prefix/lib/shoal link=$prefix/bin/shoal
  # The file .client marks a directory that this script made, and may therefore replace.
  [ ! -e "$home" ] || [ -e "$home/.client" ] || die "$home exists, and this script did not create it. Name another directory."
  [ ! -e "$link" ] || [ "$(readlink "$link")" = ../lib/shoal/bin/shoal ] || die "$link exists, and this script did not create it. Name another directory."
  download "$prefix/lib"
  "$work/bin/shoal" --version
  touch "$work/lib/shoal/.client"
  [ ! -e "$home" ] || mv "$home" "$work/previous"
  mv "$work/lib/shoal" "$home"
  ln -sfn ../lib/shoal/bin/shoal "$link"
  echo "Installed $link."
  case :$PATH: in *":$prefix/bin:"*) ;; *) echo "Add it to your PATH: export PATH=\"$prefix/bin:\$PATH\"" ;; esac
}

# A download of this script that ends early runs nothing, because only the last line calls this function.
main() {
  case ${1:-} in
    -h | --help) echo "$usage" ;;
    --client)
      [ $# -le 2 ] || die "$usage"
      install_client "${2:-$HOME/.local}"
      ;;
    *)
      [ "$(id -u)" = 0 ] || die "installing a server needs root. Run this script with sudo, or add --client to install only the shoal command."
      download /var/cache
      "$work/bin/shoal" swarm create --from "$url" "$@" localhost < /dev/null
      ;;
  esac
}
main "$@"
