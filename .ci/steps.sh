# Shared by the scripts in this directory: runs named steps, times them, and prints a summary.

set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# With this set, a test that lacks a server, browser or driver fails instead of being skipped.
export CI=true
exec </dev/null

# Packages of Debian.
readonly CI_PACKAGES=(redis-server redis-tools postgresql mariadb-server pgbouncer pgpool2 nutcracker prometheus tmux zsh fish acl gcc libc6-dev iproute2 unzip chromium)

# Packages of conda-forge.
readonly NEWEST_NODE=nodejs=26.10.0
readonly VALKEY=valkey-server=9.1.0

scratch=$(mktemp -d)
# PostgreSQL runs as an unprivileged user, who must be able to reach its programs.
chmod 755 "$scratch"
trap 'rm -rf "$scratch"' EXIT

summary=()
failures=0

minutes() {
  printf '%d:%02d' $(($1 / 60)) $(($1 % 60))
}

# step NAME COMMAND…: a failure does not stop later steps.
step() {
  local name=$1 start=$SECONDS result=ok
  shift
  printf '\n== %s\n' "$name"
  if ! "$@" 2>&1 | tee "$scratch/step" | tee -a "$scratch/log"; then
    result=FAILED
    # Vitest's reporter names its failures itself.
    grep -aq '^failed: ' "$scratch/step" || tail -n 8 "$scratch/step" | cut -c 1-300 | sed 's/^/failed: /' >>"$scratch/log"
    ((++failures))
  fi
  summary+=("$(printf '%-6s %6s  %s' "$result" "$(minutes $((SECONDS - start)))" "$name")")
  printf '== %s\n' "${summary[-1]}"
}

# check_parts NAME…: exits unless each name has a function part_NAME.
check_parts() {
  local part
  for part in "$@"; do
    if ! declare -F "part_$part" >/dev/null; then
      echo "unknown part \"$part\". The parts are: ${PARTS[*]}" >&2
      exit 2
    fi
  done
}

as_root() {
  if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo -n "$@"; fi
}

# install_packages PACKAGE…: installs Debian's packages unless all are installed. Debian may start the servers on their default ports; the tests start their own.
install_packages() {
  [ "$(dpkg-query --show --showformat='${db:Status-Status}\n' "$@" 2>/dev/null | grep -cx installed)" -eq $# ] && return
  as_root apt-get update -qq && as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@" >/dev/null
}

# with 'PACKAGE…' COMMAND…: runs the command with these packages of conda-forge first on PATH. Fails if they cannot be installed.
with() {
  local packages prefix=$scratch/${1//[^a-z0-9.]/-}
  read -ra packages <<<"$1"
  shift
  [ -d "$prefix" ] || micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "${packages[@]}" || return
  PATH="$prefix/bin:$PATH" "$@"
}

# Repeats the failed tests and each step's duration, adds up the test counts, and returns whether all steps passed.
finish() {
  printf '\n'
  grep -ah '^failed: ' "$scratch/log"
  printf '%s\n' "${summary[@]}"
  printf '%13s  total\n' "$(minutes $SECONDS)"
  awk -v steps=$failures '/^[0-9]+ passed, [0-9]+ failed, [0-9]+ skipped$/ { passed += $1; failed += $3; skipped += $5 }
    END { printf "%d passed, %d failed, %d skipped\n", passed, failed ? failed : steps, skipped }' "$scratch/log"
  [ $failures -eq 0 ]
}
