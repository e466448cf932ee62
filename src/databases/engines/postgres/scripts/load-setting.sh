# Writes standard input to the file $1 of the data directory, with the owner and mode of its other files.
. ./connection.sh
[ -e "$PGDATA/$1" ] || cp -p "$PGDATA/PG_VERSION" "$PGDATA/$1"
cat >"$PGDATA/$1"
