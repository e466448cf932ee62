# Unpacks a physical backup. recover-finish.sh undoes the changes for the recovery.
. ./offline.sh
. ./platform.sh
refuse() { fail "the backup is a physical backup from $1, but this is $2. Restore it $3. A backup with --logical fits others too"; }
[ "$(platform)" = "$P2P_BACKUP_PLATFORM" ] || refuse "$P2P_BACKUP_PLATFORM" "$(platform)" 'with the same kind of image and processor'
[ -n "$P2P_DATA" ] || major=$(postgres --version 2>/dev/null | sed -n 's/^[^0-9]*\([0-9]*\).*/\1/p')
[ -z "$major" ] || [ "$major" = "$P2P_BACKUP_VERSION" ] || refuse "PostgreSQL $P2P_BACKUP_VERSION" "version $major" 'with the same major version'
mkdir -p p2p-own; chmod 700 .
# Another service keeps its own settings, because the original's may name its archive.
[ -z "$P2P_IS_OTHER_SERVICE" ] || for file in *.conf *.crt *.key *.pem; do [ ! -f "$file" ] || mv "$file" p2p-own; done
find . -mindepth 1 -maxdepth 1 ! -name p2p-own -exec rm -rf {} +
tar -xf -; cat >/dev/null
for file in p2p-own/*; do [ ! -f "$file" ] || mv -f "$file" .; done
touch postgresql.auto.conf; cp -p postgresql.auto.conf p2p-own
# With hot_standby, a lowered max_connections would abort the recovery.
printf '%s\n' '' 'hot_standby = off' 'archive_mode = off' "synchronous_standby_names = ''" >>postgresql.auto.conf
# Nobody else can reach the loopback interface of a private network.
if [ -n "$P2P_BACKUP_IS_APART" ] && [ -f pg_hba.conf ]; then
  cp -p pg_hba.conf p2p-own; echo 'host all all 127.0.0.1/32 trust' >pg_hba.conf; cat p2p-own/pg_hba.conf >>pg_hba.conf
fi
own
