# Follows the library. Text indexes are sorted by the C library or by ICU, and are wrong under a release that sorts differently.

# each_database FUNCTION: continues after a failure. `postgres` is the last, because its note shows that all others have been seen.
each_database() {
  libc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || libc=musl
  export PGCLIENTENCODING=UTF8 PGOPTIONS='-c search_path=pg_catalog -c role=none -c client_min_messages=error -c default_transaction_read_only=off -c statement_timeout=0 -c jit=off'
  is_known=$(sql -d postgres -c "SELECT coalesce(obj_description(100, 'pg_collation') LIKE 'p2p %', false)") &&
    names=$(sql -d postgres -c "SELECT encode(convert_to(datname, 'UTF8'), 'hex') FROM pg_database
      WHERE datallowconn AND datconnlimit <> -2 AND datname <> 'p2p-import' ORDER BY datname = 'postgres', datname") || exit
  failed=''
  for name in $names; do
    uri=postgresql:///$(echo "$name" | sed 's/../%&/g')
    "$1" -d "$uri" -v libc="${libc#glibc }" -v is_known="$is_known" || failed="$failed $name"
  done
}
check_database() { sql "$@" <./collations-check.sql; }
reindex_database() { sql "$@" <./collations-reindex.sql; }

collations() {
  each_database check_database
  for name in $failed; do echo "unchecked=$name"; done
}
# Every connection begins with the server's warning, which advises to do by hand what this does.
reindex() {
  { errors=$(reindex_all 2>&1 >&3); } 3>&1
  status=$?
  printf '%s\n' "$errors" | grep -Ev '^$|^(WARNING: +database|DETAIL: +The database was created).*collation version|^HINT: +Rebuild all objects' >&2
  return $status
}
reindex_all() {
  each_database reindex_database
  # It has no indexes of its own, and normally no version.
  sql -d postgres <./collations-template.sql || exit
  [ -z "$failed" ] || fail 'the repair is incomplete, and the databases with errors keep their old collation version. Fix the errors above, and run this command again'
  echo 'All indexes match the collations of this server'
}
