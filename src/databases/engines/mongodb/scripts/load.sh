. ./connection.sh
# A program's start script may set the database up through a first server, which has the final one's address but asks for
# no password. A load would find no user there, or be cut off when that server stops. The node itself waits for the final
# server of a container. A server may also never ask for a password, so the load goes ahead when the time is up.
setup_seconds_max=120
requires_password() { user='' inspect 2>&1 | grep -q Unauthorized; }
await_setup() {
  deadline=$(($(date +%s) + setup_seconds_max))
  until requires_password && inspect 2>/dev/null; do
    [ "$(date +%s)" -lt "$deadline" ] || return 0
    sleep 1
  done
}
if [ -n "$P2P_DATA" ] && [ -n "$user" ]; then await_setup </dev/null; fi

# --drop replaces what init scripts have inserted, but would also replace the user who is signed in. A second process therefore adds the
# users, unless they are for another service.
load() { connect mongorestore "$@" --stopOnError; }
if [ -n "$P2P_IS_OTHER_SERVICE" ]; then load --drop '--nsExclude=admin.*'; exit; fi
if [ -z "$user" ]; then load --drop; exit; fi
failed=$({ { tee /dev/fd/4 | load --drop '--nsExclude=admin.*' >&2 || echo data >&5; } 4>&1 | load '--nsInclude=admin.*' >&2; } 5>&1)
[ -z "$failed" ]
