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
