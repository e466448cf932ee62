# Adds the log to a copy, whose own segments are complete and therefore stay. Prints the last of those with its size, and then the log's transactions.
. ./offline.sh
mkdir p2p-log
tar -xof - -C p2p-log; cat >/dev/null
for file in pg_wal/????????????????????????; do rm -f "p2p-log/${file##*/}"; done
echo "segment ${file##*/} $(wc -c <"$file")"
find p2p-log -type f -exec sh -c 'mv "$@" pg_wal' sh {} +
rmdir p2p-log; touch recovery.signal
own
TZ=UTC LC_ALL=C PATH=/usr/lib/postgresql/$(cat PG_VERSION)/bin:$PATH pg_waldump --path=pg_wal --rmgr=Transaction \
  --timeline="$(sed -n 's/^START TIMELINE: //p' backup_label)" --start="$(sed -n 's/^START WAL LOCATION: \([^ ]*\).*/\1/p' backup_label)" 2>/dev/null || true
