# Begins the library of every service with the key `database`. library.ts describes it, and sets these variables.
: "${kind:?}" "${major:?}" "${series:?}" "${form:?}" "${database:?}" "${is_adopted=}"
# shellcheck disable=SC2034 # used by the files that include this one
files=$(dirname "$P2P_DATABASE_TOOLS") port=$P2P_DATABASE_PORT
fail() { printf 'ERROR: %s\n' "$*" >&2; exit 1; }
not_ready() { echo "$1" >&2; sleep 0.5; exit 1; }

# require_new DIRECTORY FIX: fails if existing data seems to be in another directory.
require_new() {
  found=$(find "${1%/*}/" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name "${1##*/}" ! -name "${1##*/}.new" 2>/dev/null | head -n 1)
  [ -z "$found" ] || fail "$1 holds no database, but ${found##*/} is beside it. A new, empty database was not created. $2"
}

# require_server KIND VERSION [CAUSE]: fails unless that is the server that "database" names.
require_server() {
  case "$1:$2." in "$kind:$series"[!0-9]*) return ;; esac
  cause='Make "database" and "image" agree'
  [ "$form" = container ] || cause=${3:-'Install that version below /usr, or change "database"'}
  fail "\"database\" asks for $kind $series, but the server is ${2:+$1 }${2:-missing}. $cause"
}

# A server listens a moment before it accepts connections. A mismatch exits immediately.
verify_soon() { tries=0; until verify; do [ $((tries += 1)) -lt 120 ] || return; sleep 1; done; }
