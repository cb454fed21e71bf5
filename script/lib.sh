# What the scripts share: where the checkout is, and how they speak.
set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$ROOT"
say() { printf '%s\n' "$*" >&2; }
die() { printf 'shoal: %s\n' "$*" >&2; exit 1; }

# Holds a Docker CLI that script/setup installed because the one on PATH is too old.
docker_cache=$ROOT/node_modules/.cache/docker-cli
# Holds the Node.js of the packages, if script/setup installed it because the one on PATH is another release.
node_pinned=$(cat .node-version)
node_cache=$ROOT/node_modules/.cache/node-$node_pinned
# Holds the clients that only conda-forge has.
conda_clients=$ROOT/node_modules/.cache/conda-clients
minio_cache=$ROOT/node_modules/.cache/minio
haproxy_cache=$ROOT/node_modules/.cache/haproxy
PATH=$node_cache/path:$docker_cache/path:$PATH:$conda_clients/path:$minio_cache/path

# In CI and in a release, a missing program is a failure.
case ${CI:-} in '' | 0 | false) ;; *) export SHOAL_STRICT=1 ;; esac

. script/programs.sh

has_node() { node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null; }

# Compiles the native core unless it is newer than its sources.
build_core() {
  local core=native/target/release/shoal-core newest
  newest=$(find native package.json -path native/target -prune -o -type f \( -name '*.rs' -o -name 'Cargo.*' -o -name package.json \) -newer $core -print -quit 2>/dev/null || echo missing)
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

# Checks the signing KEY and the URL of a release.
check_release_settings() {
  [[ $2 =~ ^https?://[A-Za-z0-9._~:/-]+$ ]] || die "invalid --url $2: use the form https://HOST/PATH"
  require_programs "${release_programs[@]}"
  gpg --list-secret-keys "$1" >/dev/null 2>&1 || die "GnuPG has no secret key $1: see gpg --list-secret-keys, or RELEASES.md to create one"
}
