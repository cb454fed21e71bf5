# What the scripts share: where the checkout is, and how they speak.
set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$ROOT"
say() { printf '%s\n' "$*" >&2; }
die() { printf 'shoal: %s\n' "$*" >&2; exit 1; }

# Holds a Docker CLI that script/setup installed because the one on PATH is too old.
docker_cache=$ROOT/node_modules/.cache/docker-cli
PATH=$docker_cache/path:$PATH

# Compiles the native core unless it is newer than its sources.
build_core() {
  local core=native/target/release/shoal-core newest
  newest=$(find native -path native/target -prune -o -type f \( -name '*.rs' -o -name 'Cargo.*' \) -newer $core -print -quit 2>/dev/null || echo missing)
  if [ -x $core ] && [ -z "$newest" ]; then return; fi
  say "setup: building the native core"
  (cd native && cargo build --release --locked --quiet -p shoal-core) >&2 || die "cargo build failed"
  touch $core
}

# Builds an earlier COMMIT once, and sets $earlier to its folder.
build_earlier() {
  local commit
  commit=$(git rev-parse --quiet --verify "$1^{commit}") || die "building $1: this checkout has no such commit; fetch its whole history"
  earlier=${XDG_CACHE_HOME:-$HOME/.cache}/shoal/releases/$commit
  if [ -e "$earlier/.built" ]; then return; fi
  say "building ${commit:0:7} in $earlier, where it stays for the next run"
  mkdir -p "$earlier"
  git archive "$commit" | tar -x -C "$earlier"
  "$earlier/script/setup"
  touch "$earlier/.built"
}
