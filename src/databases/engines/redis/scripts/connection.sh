. ../../scripts/common.sh
. ./dump.sh
cli() { "$(command -v redis-cli || echo valkey-cli)" ${P2P_PORT:+-p "$P2P_PORT"} "$@"; }
directory=${P2P_DATA:-/data} password=${REDIS_PASSWORD:-$(secret "$REDIS_PASSWORD_FILE")}
# Images that ignore REDIS_PASSWORD are often given it nevertheless.
[ -z "$password" ] || [ "$(cli ping 2>&1)" = PONG ] || export REDISCLI_AUTH="$password"
found=$(cli config get dir | tail -n 1)/$(cli config get dbfilename | tail -n 1)
[ "$found" = "$(cd "$directory" && pwd -P)/dump.rdb" ] ||
  { echo "Redis did not name $directory/dump.rdb as its file: $(cli ping 2>&1 | head -n 1), $found" >&2; exit 1; }
