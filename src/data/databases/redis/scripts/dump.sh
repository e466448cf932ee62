# Before version 7, redis-cli can write only to a file.
dump() (
  file=$(mktemp) || exit
  exec 3<"$file"
  trap 'rm -f "$file"' EXIT
  cli --rdb "$file" >&2 && rm "$file" && cat <&3
)
