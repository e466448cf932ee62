# --drop replaces what init scripts have inserted, but would also replace the user who is signed in. A second process therefore adds the
# users, unless they are for another service.
. ./connection.sh
load() { connect mongorestore "$@" --stopOnError; }
if [ -n "$P2P_IS_OTHER_SERVICE" ]; then load --drop '--nsExclude=admin.*'; exit; fi
if [ -z "$user" ]; then load --drop; exit; fi
failed=$({ { tee /dev/fd/4 | load --drop '--nsExclude=admin.*' >&2 || echo data >&5; } 4>&1 | load '--nsInclude=admin.*' >&2; } 5>&1)
[ -z "$failed" ]
