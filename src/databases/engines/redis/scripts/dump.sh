# A server sends a client the format that older releases read too, without touching its own files. Valkey 9 cannot put the expiry of a hash field
# into that format, so it has to save its own file instead. Before version 7, redis-cli can write only to a file.
dump() (
  file=$(mktemp) || exit
  exec 3<"$file"
  trap 'rm -f "$file"' EXIT
  if ! reports keyspace 'keys_with_volatile_items=[1-9]' && cli --rdb "$file" >&2; then rm "$file" && cat <&3; exit; fi
  rm "$file" && reports server '^valkey_version:(9|[1-9][0-9])' && dump_saved "${directory:?}/dump.rdb"
)
reports() { cli info "$1" | grep -Eq "$2"; }

# A save that was cancelled counts as successful, so only a new file proves that it has finished.
dump_saved() (
  inode() { ls -i "$1" 2>/dev/null || true; }
  # A save that is in progress lacks the latest writes.
  while before=$(inode "$1"); said=$(cli bgsave 2>&1) || true; [ "$said" != 'Background saving started' ]; do
    case $said in *'in progress'* | *'child process'*) sleep 0.2 ;; *) fail "the server did not start to save its data: $said. See its log" ;; esac
  done
  while [ "$(inode "$1")" = "$before" ] && reports persistence '^rdb_bgsave_in_progress:1'; do sleep 0.2; done
  [ "$(inode "$1")" != "$before" ] ||
    fail "the server could not save $1, and may refuse writes until it can. Its log has the cause, such as a full disk. Fix that, and try again"
  exec <"$1"
  # A server that never saves would load this file at its next start, however old it is by then.
  [ -n "$before" ] || [ "$(cli config get save)" != save ] || rm "$1"
  cat
)
