# Functions of script/package for a package of another architecture than the host's. Such programs are inspected, never run.

# Prints the Debian architecture of an ELF file, or nothing.
architecture_of() {
  case $(od -An -tx1 -N20 "$1" 2>/dev/null | tr -d ' \n') in
    7f454c46*3e00) echo amd64 ;;
    7f454c46*b700) echo arm64 ;;
  esac
}

# Adds the missing parts of the toolchain for $arch to the array `missing`.
check_cross_toolchain() {
  local gcc=$gnu_type-gcc
  if command -v cargo >/dev/null && [ ! -d "$(cd native && rustc --print target-libdir --target "$rust_target" 2>/dev/null)" ]; then
    missing+=("Rust's standard library for $arch (rustup target add $rust_target)")
  fi
  case $("$gcc" -print-file-name=libc.a 2>/dev/null) in
    /*) ;;
    *) missing+=("the cross compiler $gcc (Debian packages gcc-${gnu_type//_/-} and libc6-dev-$arch-cross)") ;;
  esac
}

# Compiles the native core for $arch, and sets SHOAL_CORE to the result.
cross_compile_core() {
  local target=${rust_target//-/_}
  say "package: building the native core for $arch"
  (cd native && env "CARGO_TARGET_${target^^}_LINKER=$gnu_type-gcc" "CC_$target=$gnu_type-gcc" \
    cargo build --release --locked --quiet -p shoal-core --target "$rust_target" --target-dir target) >&2 || die "cargo build for $arch failed"
  SHOAL_CORE=$ROOT/native/target/$rust_target/release/shoal-core
}

# Prints the Depends field for these ELF files. dpkg-shlibdeps would need the other architecture's packages to be installed.
cross_dependencies() {
  local file library glibc packages=()
  glibc=$(readelf --version-info "$@" | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p' | sort -V | tail -n 1)
  for file in "$@"; do
    for library in $(readelf --dynamic "$file" | sed -n 's/.*(NEEDED).*\[\(.*\)\]$/\1/p'); do
      case $library in
        ld-linux-* | libc.so.6 | libm.so.6 | libdl.so.2 | libpthread.so.0 | librt.so.1) packages+=("libc6 (>= $glibc)") ;;
        libstdc++.so.6) packages+=(libstdc++6) ;;
        libgcc_s.so.1) packages+=(libgcc-s1) ;;
        libatomic.so.1) packages+=(libatomic1) ;;
        libnode.so.*) packages+=("libnode${library##*.} (>= $node_min)") ;;
        *) die "$file needs $library, whose Debian package is not known: set SHOAL_NODE to an official Node.js binary" ;;
      esac
    done
  done
  printf '%s\n' "${packages[@]}" | sort -u | paste -sd, | sed 's/,/, /g'
}
