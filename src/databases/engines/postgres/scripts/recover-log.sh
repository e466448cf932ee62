# Adds the log to a physical backup, whose own segments are complete and therefore stay. Prints the last of those with its size, the timeline that
# the log ends on, and then the log's transactions.
. ./offline.sh
mkdir p2p-log
tar -xof - -C p2p-log; cat >/dev/null
for file in pg_wal/????????????????????????; do rm -f "p2p-log/${file##*/}"; done
echo "segment ${file##*/} $(wc -c <"$file")"
timeline=$(sed -n 's/^START TIMELINE: //p' backup_label)
for file in p2p-log/*.history; do
  name=${file##*/}
  [ ! -f "$file" ] || [ $((0x${name%.*})) -le "$timeline" ] || timeline=$((0x${name%.*}))
done
echo "timeline $timeline"
find p2p-log -type f -exec sh -c 'mv "$@" pg_wal' sh {} +
touch recovery.signal
own
# pg_waldump reads only one timeline, so each segment gets a name on the last one. Of two files for one segment, the later timeline's wins.
prefix=$(printf %08X "$timeline")
for file in pg_wal/????????????????????????; do ln -sf "../$file" "p2p-log/$prefix${file#pg_wal/????????}"; done
TZ=UTC LC_ALL=C PATH=/usr/lib/postgresql/$(cat PG_VERSION)/bin:$PATH pg_waldump --path=p2p-log --rmgr=Transaction \
  --timeline="$timeline" --start="$(sed -n 's/^START WAL LOCATION: \([^ ]*\).*/\1/p' backup_label)" 2>/dev/null || true
rm -r p2p-log
