#!/bin/sh
# Installs P2P Core and joins this machine to a cluster as a worker. The coordinator serves this script and fills in the values below.
# Nothing runs until the last line, so a truncated download has no effect.

address='@ADDRESS@'
pins='@PINS@'
version='@VERSION@'
system='@SYSTEM@'
loader='@LOADER@'
digest='@DIGEST@'
archive_kb='@ARCHIVE_KB@'
unpacked_kb='@UNPACKED_KB@'

@MACHINE@

# Pins the coordinator's public key to prevent interception. Bypasses proxies, as a node does.
request() {
  curl -q -sS -k --noproxy '*' --pinnedpubkey "$pins" --connect-timeout 10 --speed-limit 1000 --speed-time 30 "$@"
}

main() {
  set -eu
  umask 022
  token=$(printf %s "${P2P_JOIN_TOKEN:-}" | tr -d '[:space:]' | tr p 'P')
  node_id=${P2P_NODE_ID:-worker-$(uname -n | sed 's/\..*//; s/[^A-Za-z0-9-]/-/g' | cut -c 1-48)}
  port=${P2P_PORT:-8002}
  without=$(printf %s "${P2P_WITHOUT:-}" | tr , ' ')
  check_input
  if [ -f config/worker.yaml ] && command -v p2p >/dev/null; then
    say "P2P Core is already installed and config/worker.yaml exists. Starting the node in this terminal with that config file."
    P2P_JOIN_TOKEN=$token exec p2p --config config/worker.yaml --coord "$address"
  fi
  check_machine
  if [ "$(id -u)" != 0 ]; then
    become_root
    return
  fi
  if [ -e "$config" ]; then
    [ -e "$program/bin/p2p" ] || command -v p2p >/dev/null ||
      fail "$config exists, but no p2p command was found. If P2P Core was uninstalled, move that file away and run the command again."
    [ -e "$program/bin/p2p" ] || fail "P2P Core is already installed from a package. To join the cluster:
  add coordinator_addresses: [\"$address\"] to $config, then run
  sudo P2P_JOIN_TOKEN=... p2p service install --config $config"
    grep -qF "\"$address\"" "$config" ||
      fail "this machine already belongs to another coordinator (see $config). To remove it, run \"p2p service uninstall --purge\" and delete that file."
    say "P2P Core is already installed. Keeping the installed release, $config and the data."
    run_node
    return
  fi
  had_state=$([ ! -e "$state" ] || echo yes)
  had_program=$([ ! -e "$program" ] || echo yes)
  trap clean_up EXIT
  trap 'exit 130' HUP INT TERM
  packages=$(if has_systemd && command -v apt-get >/dev/null; then missing_packages; fi)
  show_plan
  fetch_program
  unpack 'the download is corrupt, or the coordinator has been upgraded'
  # The node is useful without them.
  install_packages $packages || say 'Continuing without these packages.'
  try_program
  put_in_place
  config_text=$(worker_config)
  if has_systemd && lacks_engine; then use_docker; fi
  write_config "$config_text"
  run_node
  trap - EXIT
}

check_input() {
  case $token in
    '') fail "no join token. Run the full command that \"p2p token create\" prints." ;;
    *[!P0-9a-fA-F-]*) fail 'the join token is malformed. Copy the full command again.' ;;
  esac
  case $node_id in
    *[!A-Za-z0-9._-]*) fail "invalid P2P_NODE_ID \"$node_id\": use only letters, digits, dots, underscores and hyphens." ;;
  esac
  case $port in
    *[!0-9]*) fail "invalid P2P_PORT \"$port\": expected a port number." ;;
  esac
  set -f
  for name in $without; do
    case $name in
      docker | restic | bubblewrap | git | compilers | nftables) ;;
      *) fail "invalid P2P_WITHOUT \"$name\": expected docker, restic, bubblewrap, git, compilers or nftables, separated by commas." ;;
    esac
  done
  set +f
}

check_machine() {
  machine="$(uname -s) $(uname -m)"
  architecture=
  if [ "$machine" != "$system" ]; then
    case $machine in
      'Linux x86_64') architecture=x64 loader=/lib64/ld-linux-x86-64.so.2 ;;
      'Linux aarch64') architecture=arm64 loader=/lib/ld-linux-aarch64.so.1 ;;
      *) other_way "This machine is $machine, but this command only supports 64-bit Linux on x64 and arm64." ;;
    esac
  fi
  if [ ! -e "$loader" ]; then
    other_way "This machine lacks the C library that the coordinator's build needs: $loader is missing."
  fi
  for tool in tar gzip sha256sum; do
    command -v $tool >/dev/null || fail "$tool is missing. Install it and run the command again."
  done
}

# Fails with manual installation steps, for machines that cannot run the coordinator's build.
other_way() {
  fail "$1
Install Node.js 24 or later for this platform (https://nodejs.org) and P2P Core $version (npm install --global p2p-core-$version.tgz), then run:
  echo '{node_id: $node_id, port: $port}' >worker.yaml
  P2P_JOIN_TOKEN=... p2p --config worker.yaml --coord $address"
}

# Passes the token on stdin, because command-line arguments are visible to every user on the machine.
become_root() {
  command -v sudo >/dev/null || fail 'installing a system service requires root. Switch to root (su -) and run the command again.'
  say 'Installing a system service requires root. sudo may ask for your password.'
  {
    printf "export P2P_JOIN_TOKEN='%s' P2P_NODE_ID='%s' P2P_PORT='%s' P2P_WITHOUT='%s'\n" "$token" "$node_id" "$port" "$without"
    request -f "https://$address/install"
  } | sudo sh
}

show_plan() {
  say "Installing P2P Core $version as worker $node_id of the coordinator at $address. This creates:
  $program  P2P Core with a bundled Node.js, $((unpacked_kb / 1024)) MB
  $link  a link to the p2p command
  $config  the config file
  $state  the data directory"
  if has_systemd; then say "  a systemd service that starts at boot"; fi
  if [ -n "$packages" ]; then say "It also installs these packages, unless P2P_WITHOUT names them:" $packages; fi
  if has_systemd && is_wanted docker; then say "The node may use Docker, which is equivalent to root access. To prevent that, set P2P_WITHOUT=docker."; fi
}

# Removes a partial installation, unless the systemd service has already been created.
clean_up() {
  rm -rf "$new"
  if [ -e "$unit" ]; then return; fi
  rm -f "$config"
  rmdir "${config%/*}" 2>/dev/null || :
  if [ -z "$had_state" ]; then rm -rf "$state"; fi
  if [ -n "$had_program" ]; then return; fi
  if [ "$(readlink "$link")" = "$program/bin/p2p" ]; then rm "$link"; fi
  rm -rf "$program" "$libraries"
}

fetch_program() {
  rm -rf "$new"
  mkdir -p "$new" || fail "cannot write to ${program%/*}: the file system is read-only, or root is not allowed to modify it."
  free_kb=$(df -Pk "$new" | { read -r _ && read -r _ _ _ free _ && echo "$free"; })
  needed_kb=$((archive_kb + unpacked_kb + 10240))
  if [ "$free_kb" -lt "$needed_kb" ]; then
    fail "${program%/*} has $((free_kb / 1024)) MB free, but $((needed_kb / 1024)) MB is required. Free up space and run the command again."
  fi
  say "Downloading P2P Core, $((archive_kb / 1024)) MB"
  secret=$(printf %s "${token##*-}" | tr A-F a-f)
  credential=$(printf 'p2p-core program %s' "$secret" | sha256sum)
  download
  # The coordinator responds with 503 while it fetches the build for another architecture.
  waits=0
  while [ -n "$architecture" ] && [ "$curl_exit:$status" = 0:503 ] && [ $((waits += 1)) -le 8 ]; do
    say "Waiting for the coordinator to fetch the build for $architecture"
    download
  done
  [ "$curl_exit" = 0 ] || fail "cannot download P2P Core from $address (see the error above). Run the command again."
  if [ "$status" != 200 ]; then
    reason=$(sed -n 's/.*"detail":"\([^"]*\)".*/\1/p' "$new/archive")
    fail "${reason:-the coordinator at $address refused the download with status $status.}"
  fi
  if [ -n "$architecture" ]; then
    digest=$(sed -n 's/^p2p-sha256: *\([0-9a-f]*\).*/\1/p' "$new/headers")
  fi
  rm "$new/headers"
}

# Sets status and curl_exit.
download() {
  for attempt in 1 2 3; do
    curl_exit=0
    status=$(printf '{"credential":"%s"%s}' "${credential%% *}" "${architecture:+,\"architecture\":\"$architecture\"}" |
      request --retry 5 -H 'content-type: application/json' -d @- -o "$new/archive" -D "$new/headers" -w '%{http_code}' \
        "https://$address/install/program") || curl_exit=$?
    case $curl_exit in
      18 | 28 | 52 | 56) say "Download interrupted (attempt $attempt of 3)" ;;
      *) break ;;
    esac
  done
}

worker_config() {
  cat <<END
node_id: "$node_id"
port: $port
coordinator_addresses: ["$address"]
state_directory: $state/state
services_directory: $state/services
plot_file: $state/plot
END
}

run_node() {
  export P2P_JOIN_TOKEN="$token"
  if has_systemd; then
    "$program/bin/p2p" service install --config "$config" --yes
    return
  fi
  say "This machine has no systemd, so the node runs in this terminal. To start it again: $program/bin/p2p --config $config"
  exec "$program/bin/p2p" --config "$config"
}

main </dev/null
