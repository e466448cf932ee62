# With appendonly, Redis ignores dump.rdb, but accepts the same content as its append-only file, whose name is a setting.
set -e
cd "${P2P_DATA:-/data}"
cat >dump.rdb
for file in *.aof */*.base.rdb */*.base.aof; do [ ! -f "$file" ] || cat dump.rdb >"$file"; done
for file in */*.incr.aof; do [ ! -f "$file" ] || : >"$file"; done
