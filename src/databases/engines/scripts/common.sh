# Begins every script of a backup. Passwords come from the service's variables, so that none appears in an argument.
# $P2P_DATA is set outside containers, and $P2P_PORT is the service's first port, if it has one.
set -e
fail() { printf 'ERROR: %s\n' "$*" >&2; exit 1; }
secret() { for file; do if [ -f "$file" ]; then cat "$file"; return; fi; done; }
await() {
  tries=0
  until "$@" >/dev/null 2>&1 </dev/null; do
    [ $((tries += 1)) -lt 120 ] || { "$@" </dev/null >/dev/null; return; }
    sleep 1
  done
}
