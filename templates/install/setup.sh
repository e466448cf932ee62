# The steps that "p2p setup" runs as root over SSH. It sends machine.sh, this file, its variables and the name of one step on standard input.
# A step runs to its end even if the connection is lost, and the next one waits for it.

# Holds the ID of the machine's cluster. On the first machine it holds "new" until the user has received the recovery key.
marker=/etc/p2p-core/setup-cluster
# Describes the lost node whose place this machine takes, until setup has finished.
succession=/etc/p2p-core/setup-succession
upload=$program.upload
listener=p2p-setup-check
lock=/run/p2p-setup.lock
# These exist while the running node has not picked up a change. A reboot rightly removes them.
needs_reload=/run/p2p-setup.reload
needs_restart=/run/p2p-setup.restart
# apt reads its files in order, so an administrator's own settings override these.
updates_config=/etc/apt/apt.conf.d/01p2p-core-updates
restart_config=/etc/needrestart/conf.d/p2p-core-engine.conf

# Reports a value. The prefix tells it apart from whatever the login shell prints.
fact() {
  printf 'p2p-fact %s %s\n' "$1" "$(printf %s "$2" | base64 -w 0)" 2>/dev/null || :
}

file_fact() {
  if [ -f "$2" ]; then fact "$1" "$(cat "$2")"; fi
}

docker_fact() {
  if has_docker; then fact docker "$(dockerd --version 2>/dev/null || :)"; fi
}

say() {
  fact progress "$*"
}

fail() {
  printf '%s\n' "$*" >&2
  exit 1
}

other_way() {
  fail "$1"
}

step() {
  set -e
  umask 022
  trap '' HUP PIPE
  export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C
  cd /
  # The checks write nothing, not even the lock file.
  case $1 in inspect | listen | probe | run_probes | list_directory | read_file) ;; *) : >>"$lock" ;; esac
  if [ -e "$lock" ]; then
    exec 9<"$lock"
    flock -n 9 || { say 'Waiting for an earlier p2p setup to finish' && flock -w 600 9; } ||
      fail 'Another p2p setup is still working on this machine. Run the command again when it has finished'
  fi
  if [ -e /usr/lib/p2p-core/bin/p2p ] && [ ! -e "$p2p" ]; then p2p=/usr/bin/p2p; fi
  "$1"
  fact done yes
}

inspect() {
  fact system "$(uname -s)"
  fact processor "$(uname -m)"
  file_fact os_release /etc/os-release
  has_systemd || return 0
  fact systemd yes
  # An interrupted check may still occupy the ports.
  stop_listening
  fact hostname "$(uname -n)"
  fact identity "$(cat /etc/machine-id /proc/sys/kernel/random/boot_id 2>/dev/null || :)"
  fact addresses "$(hostname -I 2>/dev/null || :)"
  fact bridges "$(ip -o address 2>/dev/null | sed -nE 's/^[0-9]+: (docker|br-[0-9a-f]{12}|podman)[^ ]* +inet6? ([^/]+).*/\2/p')"
  if ! said=$(ufw status verbose 2>&1); then
    if command -v ufw >/dev/null && grep -qs '^ENABLED=yes' /etc/ufw/ufw.conf; then say "Warning: setup adds no firewall rules, because ufw fails: $said"; fi
  elif echo "$said" | grep -qE '^Default: (deny|reject)'; then
    fact ufw "$(grep -hs '^### tuple ###' /etc/ufw/user.rules /etc/ufw/user6.rules || :)"
    if grep -qis '^IPV6=.\?yes' /etc/default/ufw; then fact ufw_ipv6 yes; fi
  fi
  fact memory_kb "$(sed -n 's/^MemTotal: *\([0-9]*\).*/\1/p' /proc/meminfo)"
  fact free_kb "$(df -Pk "$([ -d /opt ] && echo /opt || echo /)" | { read -r _ && read -r _ _ _ free _ && echo "$free"; })"
  fact synchronised "$(timeout 5 timedatectl show -P NTPSynchronized 2>/dev/null || :)"
  fact sockets "$(grep -h ' 0A ' /proc/net/tcp /proc/net/tcp6 2>/dev/null || :)"
  fact listeners "$(ss -Hltnp 2>/dev/null || :)"
  holder=$(find /proc/[0-9]*/fd -lname '/var/lib/dpkg/lock*' 2>/dev/null | head -n 1 | cut -d / -f 3)
  if [ -n "$holder" ]; then fact dpkg_holder "$(cat "/proc/$holder/comm" 2>/dev/null || :) (process $holder)"; fi
  if [ -n "$(ls /var/lib/dpkg/updates 2>/dev/null)" ] && [ -z "$holder" ] && [ ! -e "$unfinished" ]; then fact dpkg_interrupted yes; fi
  fact missing "$(missing_packages)"
  if is_wanted security-updates; then fact security_updates "$(updates_state)"; fi
  if command -v etcd >/dev/null; then fact etcd yes; fi
  if has_postgres; then fact postgres yes; fi
  if lacks_launcher; then fact lacks_launcher yes; fi
  if is_wanted nftables && ! systemctl is-active --quiet p2p-ports; then fact lacks_port_rule yes; fi
  docker_fact
  if [ -n "$backup_parent" ] && [ -d "$backup_parent" ]; then fact backup_parent yes; fi
  if grep -qs '^AWS_SECRET_ACCESS_KEY=' /etc/p2p/secrets.env; then fact s3_credentials yes; fi
  file_fact config "$config"
  file_fact marker "$marker"
  file_fact succession "$succession"
  file_fact operator "$state/state/operator.json"
  if [ -e "$state/state/vault" ]; then fact vault yes; fi
  if [ "$p2p" = /usr/bin/p2p ]; then fact debian_package yes; fi
  if [ -x "$program/bin/p2p" ] && [ -x "$program/lib/node" ]; then
    file_fact package "$program/lib/p2p-core/package.json"
    fact node_version "$("$program/lib/node" --version 2>/dev/null || :)"
  fi
  file_fact unit "$(systemctl show p2p -P FragmentPath)"
  fact enabled "$(systemctl is-enabled p2p 2>/dev/null || :)"
  if systemctl is-active --quiet p2p; then
    fact running yes
    fact revision "$(tr '\0' '\n' <"/proc/$(systemctl show p2p -P MainPID)/environ" | sed -n 's/^P2P_UNIT_REVISION=//p')"
    if [ -e "$needs_reload" ]; then fact needs_reload yes; fi
    if [ -e "$needs_restart" ]; then fact needs_restart yes; fi
  fi
  fact time_s "$(date +%s)"
}

# Since Ubuntu 25.04, the node's AppArmor profile works only through this file, which earlier releases did not install.
lacks_launcher() {
  [ -e /etc/apparmor.d/abi/4.0 ] && [ ! -e /usr/libexec/p2p-core-userns ] &&
    grep -qsx 1 /proc/sys/kernel/apparmor_restrict_unprivileged_userns && grep -qsx 1 /proc/sys/kernel/apparmor_restrict_unprivileged_unconfined
}

stop_listening() {
  if systemctl is-active --quiet "$listener"; then systemctl stop "$listener"; fi
}

# Answers connections to $ports with $answer, for a minute at most. Without ports, it only stops doing so. Every Debian system has this much Perl.
listen() {
  stop_listening
  [ -n "$ports" ] || return 0
  # The process forks once it listens, which is when systemd-run returns.
  systemd-run --quiet --collect --unit "$listener" -p Type=forking -p RuntimeMaxSec=60 perl -MIO::Socket::IP -MIO::Select -e '
    my ($answer, @ports) = @ARGV;
    my $sockets = IO::Select->new(map {
      my @options = (LocalPort => $_, Listen => 128, ReuseAddr => 1);
      IO::Socket::IP->new(@options, LocalHost => "::", V6Only => 0, GetAddrInfoFlags => 0) || IO::Socket::IP->new(@options, LocalHost => "0.0.0.0") || die
    } @ports);
    exit if fork;
    $SIG{PIPE} = "IGNORE";
    while (1) { for ($sockets->can_read) { my $client = $_->accept or next; print $client $answer, chr 10 } }' "$answer" $ports ||
    fail "Cannot listen on the ports $ports to check the network. See \"journalctl -u $listener\""
}

# Tries each line of $targets: "HOST PORT ANSWER". Without an answer, a connection is enough.
probe() {
  try='exec 3<>"/dev/tcp/$1/$2" && { [ -z "$3" ] || { read -r said <&3 && [ "$said" = "$3" ]; }; }'
  printf '%s\n' "$targets" | {
    while read -r host port answer; do
      if timeout 5 bash -c "$try" bash "$host" "$port" "$answer" 2>/dev/null; then fact "reached:$host:$port" yes; fi &
    done
    wait
  }
}

# Adds each line of $rules to ufw.
open_firewall() {
  printf '%s\n' "$rules" | while read -r rule; do
    said=$(ufw $rule comment 'P2P Core' 2>&1) || fail "\"ufw $rule\" failed: $said"
    # ufw rewrites its files in place, and an empty one would lock out SSH at the next boot.
    sync -f /etc/ufw/user*.rules
  done
}

has_postgres() {
  ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1
}

# At a machine's first boot, cloud-init may still change the package sources.
wait_for_cloud_init() {
  cloud-init status 2>/dev/null | grep -q '^status: running' || return 0
  say 'Waiting for cloud-init to finish'
  timeout 600 cloud-init status --wait >/dev/null 2>&1 || :
}

prepare() {
  had_sandbox=$(command -v bwrap || :)
  if [ -n "$packages" ]; then wait_for_cloud_init; fi
  install_packages $packages || fail 'The packages could not be installed. Fix the error above, or skip a program with --without'
  case $packages in *etcd-server*)
    command -v etcd >/dev/null || fail 'Several coordinators need etcd. Install the package etcd-server, or use --coordinators 1' ;;
  esac
  if [ "$had_sandbox" != "$(command -v bwrap || :)" ]; then : >"$needs_restart"; fi
  # A node looks for database servers when its process starts.
  case $packages in *postgresql*)
    if has_postgres; then : >"$needs_reload"; else not_offered=postgresql; fi ;;
  esac
  fact missing "$(missing_packages) ${not_offered:-}"
  docker_fact
  [ -n "$digest" ] || return 0
  rm -rf "$new"
  mkdir "$new"
  mv "$upload" "$new/archive"
  unpack 'the upload is incomplete'
  try_program
  put_in_place
}

# Prints "on", "disabled" if an administrator has turned them off, "pending" if setup has something to do, or "unavailable".
updates_state() {
  if apt-config dump 2>/dev/null | grep -qiE '^APT::Periodic::(Enable|Unattended-Upgrade|Update-Package-Lists) "0";'; then
    echo disabled
  elif [ ! -e "$updates_config" ]; then
    echo pending
  elif command -v unattended-upgrade >/dev/null; then
    echo on
  elif apt-cache policy unattended-upgrades 2>/dev/null | grep -q 'Candidate: [0-9]'; then
    echo pending
  else
    echo unavailable
  fi
}

# Existing files stay, because an administrator may have edited them.
write_updates_config() {
  [ -e "$restart_config" ] || write_file "$restart_config" '# Written by p2p setup. Restarting the container engine can stop every container.
$nrconf{override_rc}{qr(^(docker|containerd)\.service$)} = 0;'
  [ -e "$updates_config" ] || write_file "$updates_config" '// Written by p2p setup, which keeps your changes. Later files override this one.
APT::Periodic::Update-Package-Lists "1";
APT::Periodic::Unattended-Upgrade "1";
// These packages restart their daemons. Upgrade Docker with "p2p nodes reboot --update-docker".
Unattended-Upgrade::Package-Blacklist { "docker[.]io$"; "docker-ce$"; "containerd"; "moby-"; "p2p-core$"; };'
}

enable_updates() {
  # The exceptions must be in place before the first update runs.
  write_updates_config
  if ! command -v unattended-upgrade >/dev/null && has_package_sources; then
    wait_for_cloud_init
    # The node is useful without it, and setup's summary says that it is missing.
    install_packages unattended-upgrades || :
  fi
  fact security_updates "$(updates_state)"
}

make_backup_directory() {
  [ -n "$backup_directory" ] && [ ! -d "$backup_directory" ] || return 0
  create_user
  mkdir -p "${backup_directory%/*}"
  install -d -m 700 -o p2p -g p2p "$backup_directory"
}

# If the parent is missing, the disk is not mounted, and a new directory would hide that.
make_mounted_directory() {
  if [ -d "${backup_directory%/*}" ]; then make_backup_directory; fi
}

put_config_back() {
  commit_file "$config_file.previous" "$config_file"
  "$p2p" service reload >/dev/null 2>&1 9>&- || systemctl restart p2p || :
  if wait_for_node; then outcome='the node runs with it'; else outcome='the node does not start with it either'; fi
  rm -f "$needs_reload"
  echo "The previous $config was put back, and $outcome" >&2
}

wait_for_node() {
  waits=0
  until "$p2p" service status >/dev/null 2>&1; do
    [ $((waits += 1)) -le 60 ] && ! systemctl is-failed --quiet p2p || return 1
    sleep 1
  done
}

# Writes the config file, and brings the service to the running state.
start() {
  if [ -n "$cluster" ]; then write_file "$marker" "$cluster"; fi
  old_text=$(cat "$config" 2>/dev/null || :)
  config_text=${config_text:-$old_text}
  if lacks_engine; then
    : >"$needs_restart"
    use_docker
  fi
  if [ "$config_text" != "$old_text" ]; then
    # A link needs no free space, so the old file can be put back on a full disk too.
    config_file=$(readlink -m "$config")
    if [ -e "$state/state/vault" ]; then ln -f "$config_file" "$config_file.previous"; fi
    write_config "$config_text"
    : >"$needs_reload"
    if [ -e "$state/state/vault" ]; then trap put_config_back EXIT; fi
  fi
  make_backup_directory
  export P2P_JOIN_TOKEN AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN
  before=$(systemctl show p2p -P MainPID)
  if [ -n "$closes_ports" ]; then
    said=$("$p2p" service close-ports 2>&1 9>&-) || say "Warning: $said"
  fi
  if [ -n "$installs_unit" ]; then
    say 'Installing the service'
    said=$("$p2p" service install --config "$config" --yes 2>&1 9>&-) || fail "$(printf %s "$said" | grep -v P2PR- | tail -n 14)"
    if [ "$cluster" = new ]; then fact recovery_key "$(printf %s "$said" | grep -o 'P2PR-[A-Za-z0-9-]*' || :)"; fi
  fi
  if [ "$before" = "$(systemctl show p2p -P MainPID)" ]; then
    if [ "$before" = 0 ] || [ -e "$needs_restart" ] || [ -n "$restarts" ]; then
      say 'Starting the node'
      systemctl daemon-reload
      systemctl restart p2p
    elif [ -e "$needs_reload" ]; then
      say 'Reloading the node'
      said=$("$p2p" service reload 2>&1 9>&-) || fail "$said"
    fi
  fi
  systemctl is-enabled --quiet p2p || systemctl enable --quiet p2p
  rm -f "$needs_reload" "$needs_restart"
  wait_for_node || fail "The node does not start. Its last log lines: $(journalctl -u p2p -n 8 -o cat --no-pager)"
  trap - EXIT
  if [ -n "$config_file" ]; then rm -f "$config_file.previous"; fi
  sync -f /etc
  say 'The node is running'
  file_fact operator "$state/state/operator.json"
}

# Tries a sandbox, an overlay and a container as the node. A failure is a finding, and does not stop setup.
run_probes() {
  fact findings "$("$p2p" doctor --trials --config "$config" --output json 2>/dev/null 9>&- || :)"
}

# Replaces a recovery key that an interrupted run may not have delivered. The cluster has nothing to serve yet.
replace_recovery_key() {
  systemctl stop p2p
  key=$(as_node "$p2p" storage rekey --new-recovery-key --config "$config" 2>&1) || failure=$key
  systemctl start p2p
  [ -z "${failure:-}" ] || fail "$failure"
  fact recovery_key "$(printf %s "$key" | grep -o 'P2PR-[A-Za-z0-9-]*')"
}

mark() {
  write_file "$marker" "$cluster"
}

list_directory() {
  fact names "$(ls -A -- "$path" 2>/dev/null || :)"
}

read_file() {
  bytes=$(base64 -w 0 -- "$path")
  fact bytes "$bytes"
}

note_succession() {
  if [ -n "$note" ]; then write_file "$succession" "$note"; else rm -f "$succession"; fi
}

# Makes a backup this machine's vault, with a new key file. The vault appears last, so an interruption leaves the machine empty.
restore_vault() {
  [ ! -e "$state/state/vault" ] || fail "This machine already has a node's data in $state"
  say "Restoring $backup_name"
  write_file "$marker" "$cluster"
  write_config "$config_text"
  create_user
  work=$state/restoring
  rm -rf "$work"
  install -d -m 700 -o p2p -g p2p "$state" "$state/state" "$work"
  printf %s "$backup_bytes" | base64 -d >"$work/$backup_name"
  change_vault restore "$work/$backup_name"
  change_vault rekey --new-plot "$state/plot"
  # The user p2p may have had another ID on the lost machines.
  for directory in "$backup_parent/p2p-core" "$backup_parent/p2p-databases"; do
    if [ -n "$backup_parent" ] && [ -d "$directory" ] && ! as_node test -w "$directory"; then
      say "Giving $directory to the user p2p"
      chown -hR p2p:p2p "$directory" || fail "The user p2p cannot write to $directory. Allow that on the file server"
    fi
  done
  mv "$work/vault.notes" "$work/vault" "$state/state"
  rm -rf "$work"
  sync -f "$state"
}

as_node() {
  setpriv --reuid=p2p --regid=p2p --init-groups "$@"
}

change_vault() {
  said=$(export P2P_RECOVERY_KEY="$recovery_key" && as_node "$p2p" storage "$@" --config "$config" --storage "$work/vault" 2>&1) || fail "$said"
}

# The name may lead to another machine by now, so the identity is checked in the same command.
require_same_boot() {
  [ "$(cat /proc/sys/kernel/random/boot_id)" = "$boot_id" ] ||
    fail 'This is not the machine that was checked, or it has been rebooted since. Run the command again'
}

# Prints the installed packages of Docker that the automatic updates leave alone.
held_packages() {
  dpkg-query -W -f '${db:Status-Status} ${Package}\n' | sed -nE 's/^(installed|half-.*|unpacked) (docker[.]io|docker-ce|containerd.*|moby-.*)$/\2/p'
}

update_docker() {
  require_same_boot
  held=$(held_packages)
  if [ -z "$held" ]; then say 'Docker was not installed with apt, so it is not updated'; fi
  install_packages $held || fail 'Docker could not be updated, and the machine was not rebooted. Fix the error above'
}

reboot_machine() {
  require_same_boot
  say Rebooting
  # The shutdown may terminate this command before it has returned.
  trap '' TERM
  systemctl reboot
}
