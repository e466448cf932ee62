# pg_dumpall omits the server's settings, so they precede its output as comments, with the certificates that they may name.
. ./connection.sh
(
  cd "$PGDATA" || exit
  for file in PG_VERSION postgresql.auto.conf pg_hba.conf pg_ident.conf *.crt *.key *.pem; do
    case $file in *[!A-Za-z0-9_.-]*) continue ;; esac
    [ ! -f "$file" ] || [ ! -r "$file" ] || { cat "$file"; echo; } | LC_ALL=C sed "s/^/-- p2p-file $file /"
  done
)
