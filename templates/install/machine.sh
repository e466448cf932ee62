# Prepares a machine for a node. The join command (install.sh) and "p2p setup" (setup.sh) both include this file. They set `without` to the
# names of the programs to skip, and define other_way, which fails for a machine that cannot run the archive.

program=/opt/p2p-core
p2p=$program/bin/p2p
new=$program.new
link=/usr/local/bin/p2p
config=/etc/p2p-core/node.yaml
state=/var/lib/p2p-core
libraries=/etc/ld.so.conf.d/p2p-core.conf
unit=/etc/systemd/system/p2p.service
package_log=/var/log/p2p-core-packages.log
# Lists the packages while they are being installed, so that a run after a power failure installs them again.
unfinished=/var/lib/p2p-core-packages.unfinished

say() {
  printf '%s\n' "$*" >&2
}

fail() {
  say "p2p: $*"
  exit 1
}

# A minimal container may lack this command. Always pass -f: without it, Ubuntu's uutils waits for every mount, even a stalled one.
command -v sync >/dev/null || sync() { :; }

has_systemd() {
  [ -d /run/systemd/system ]
}

is_wanted() {
  case " $without " in *" $1 "*) return 1 ;; esac
}

# Writes $2 to the file $1.new, with the owner and permissions of $1.
stage_file() {
  mkdir -p "${1%/*}"
  rm -f "$1.new"
  if [ -e "$1" ]; then cp -p "$1" "$1.new"; fi
  printf '%s\n' "$2" >"$1.new" || fail "Cannot write $1.new. Check the free disk space"
}

# Replaces $2 with $1. After a power failure, $2 is either of them, whole.
commit_file() {
  sync -f "$1"
  mv "$1" "$2"
  sync -f "${2%/*}"
}

write_file() {
  stage_file "$1" "$2"
  commit_file "$1.new" "$1"
}

# Makes $1 the text of the config file, if the program $p2p accepts it.
write_config() {
  file=$(readlink -m "$config")
  stage_file "$file" "$1"
  if ! said=$("$p2p" config check "$file.new" 2>&1 >/dev/null); then
    rm "$file.new"
    fail "$config was not changed, because the new text is invalid: $said"
  fi
  commit_file "$file.new" "$file"
}

# Prints the Debian packages of the programs that this machine lacks. A program counts as present however it was installed.
missing_packages() {
  if [ -e "$unfinished" ]; then cat "$unfinished"; fi
  for entry in docker:dockerd:docker.io restic:restic:restic bubblewrap:bwrap:bubblewrap git:git:git git:git-lfs:git-lfs \
    nftables:nft:nftables compilers:g++:g++ compilers:make:make compilers:python3:python3; do
    executable=${entry#*:}
    if is_wanted "${entry%%:*}" && ! PATH=$PATH:/usr/sbin:/snap/bin command -v "${executable%:*}" >/dev/null; then echo "${entry##*:}"; fi
  done
  if is_wanted compilers; then missing_python_parts; fi
  if is_wanted docker && is_wanted git; then missing_compose; fi
  # Node.js needs this library.
  ls /usr/lib/*/libatomic.so.1 >/dev/null 2>&1 || echo libatomic1
}

# Debian ships these parts of Python separately. A package without a wheel needs the headers.
missing_python_parts() {
  python3 -Ic 'import pip' 2>/dev/null || echo python3-pip
  python3 -Ic 'import ensurepip' 2>/dev/null || echo python3-venv
  python3 -Ic 'import sysconfig; open(sysconfig.get_path("include") + "/Python.h")' 2>/dev/null || echo python3-dev
}

# A pushed Compose file needs Compose 2, which Debian 12 lacks. The distribution's package may conflict with a Docker from elsewhere.
missing_compose() {
  ! docker compose version >/dev/null 2>&1 || return 0
  ! PATH=$PATH:/usr/sbin:/snap/bin command -v dockerd >/dev/null || dpkg -s docker.io >/dev/null 2>&1 || return 0
  case $(. /etc/os-release && echo "$ID ${VERSION_ID:-}") in
    'debian 12') ;;
    debian*) echo docker-cli && echo docker-compose ;;
    ubuntu*) echo docker-compose-v2 ;;
  esac
}

# The output goes to a file, so that a lost connection cannot interrupt dpkg. NEEDRESTART_SUSPEND keeps other services running.
run_logged() {
  echo "+ $*" >>"$package_log"
  LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 "$@" >>"$package_log" 2>&1 9>&-
}

# Prints the errors of the last command in the log.
package_errors() {
  tac "$package_log" | sed '/^+ /Q' | tac | grep -E '^(E|dpkg): ' | tail -n 4
}

# A new machine often updates itself first, so this waits for up to 15 minutes. DPkg::Lock::Timeout would cover only one of apt's locks.
run_apt() {
  waits=0
  until run_logged apt-get -q -y "$@"; do
    held=$(package_errors | grep -m 1 'Could not get lock') && [ $((waits += 1)) -le 300 ] || return 1
    if [ $waits = 1 ]; then say "Waiting for another program to finish with apt (${held#E: })"; fi
    sleep 3
  done
}

has_package_sources() {
  grep -qsE '^[[:space:]]*(deb|Types:)' /etc/apt/sources.list /etc/apt/sources.list.d/*
}

# Sets `offered` to the packages that the machine's package sources offer, and names the others. Fails if one may be in a source that cannot be read.
find_offered() {
  update_errors=
  if has_package_sources; then
    run_apt update --error-on=any || { sleep 5 && run_apt update --error-on=any; } || update_errors="apt-get update failed (see $package_log): $(package_errors)"
  fi
  if [ -n "$update_errors" ]; then say "$update_errors"; fi
  offered=
  for package; do
    if LC_ALL=C apt-cache policy "$package" 2>/dev/null | grep -q 'Candidate: [0-9]'; then
      offered="$offered $package"
    # The archive may bring this library.
    elif [ -n "$update_errors" ] && [ "$package" != libatomic1 ]; then
      say "Cannot install $package without the package lists"
      return 1
    else
      say "Cannot install $package: no package source of this machine offers it"
    fi
  done
}

install_packages() {
  [ $# -gt 0 ] || return 0
  mkdir -p "${package_log%/*}"
  find_offered "$@" || return 1
  [ -n "$offered" ] || return 0
  say "Installing$offered"
  # The node runs etcd itself, so the package must not start another one.
  case $offered in *etcd-server*) systemctl mask --quiet etcd.service ;; esac
  # The same holds for PostgreSQL, whose package would create a server on port 5432.
  case $offered in *postgresql*)
    mkdir -p /etc/postgresql-common/createcluster.d
    write_file /etc/postgresql-common/createcluster.d/p2p-core.conf 'create_main_cluster = false' ;;
  esac
  again=
  if [ -e "$unfinished" ]; then
    # These cannot finish every package, and the installation below reports what remains.
    run_logged dpkg --configure -a || :
    run_apt install --no-remove --fix-broken || :
    again=--reinstall
  fi
  write_file "$unfinished" "$offered"
  sync -f /var/lib
  outcome=0
  # Nobody can answer dpkg's question about a config file that the administrator has edited, so that file stays.
  run_apt install --no-remove -o Dpkg::Options::=--force-confold $again $offered || outcome=1
  if [ $outcome != 0 ]; then say "apt-get install failed (see $package_log): $(package_errors)"; fi
  # dpkg does not sync what the packages' own scripts write.
  sync -f /etc /var/lib
  rm "$unfinished"
  sync -f /var/lib
  return $outcome
}

create_user() {
  id p2p >/dev/null 2>&1 || useradd --system --user-group --home-dir /var/lib/p2p --no-create-home --shell /usr/sbin/nologin p2p
}

has_docker() {
  [ -S /run/docker.sock ] && getent group docker >/dev/null
}

# Whether the node should use Docker, and $config_text names no engine yet.
lacks_engine() {
  is_wanted docker && has_docker && ! printf '%s\n' "$config_text" | grep -qE '^[^#]*container_engine.? *:'
}

# Lets the node run containers, once $config_text has been written.
use_docker() {
  create_user
  usermod -aG docker p2p
  config_text="$config_text
container_engine: unix:///run/docker.sock"
}

# Verifies $new/archive against $digest, and unpacks it. $1 is the likely cause of a mismatch.
unpack() {
  echo "$digest  $new/archive" | sha256sum -c >/dev/null 2>&1 || fail "checksum mismatch: $1. Run the command again."
  tar -xzf "$new/archive" -C "$new" || fail "cannot unpack P2P Core to $new. Check the free disk space."
  rm "$new/archive"
}

# A minimal system may lack libraries that Node.js needs. The download includes the coordinator's copies; only the missing ones are used.
try_program() {
  lib=$new/p2p-core/lib
  until said=$(LD_LIBRARY_PATH="$lib/added" "$lib/node" --version 2>&1); do
    missing=$(printf %s "$said" | sed -n 's/.*shared libraries: \([^:]*\): cannot open.*/\1/p')
    file=$(ls "$lib/shared/${missing:-none}"* 2>/dev/null) || other_way "$("$new/p2p-core/bin/p2p" --version 2>&1 || :)"
    mkdir -p "$lib/added"
    mv "$file" "$lib/added/$missing"
  done
  rm -rf "$lib/shared"
}

put_in_place() {
  sync -f "$new"
  # Only coreutils 9.5 and later can swap two directories atomically.
  if ! mv -T --exchange "$new/p2p-core" "$program" 2>/dev/null; then
    if [ -e "$program" ]; then mv "$program" "$new/previous"; fi
    mv "$new/p2p-core" "$program"
  fi
  rm -rf "$new"
  if [ -d "$program/lib/added" ]; then
    mkdir -p "${libraries%/*}"
    echo "$program/lib/added" >"$libraries"
    ldconfig
  fi
  if [ ! -L "$link" ] && [ -e "$link" ]; then
    say "$link already exists and was left unchanged. Run P2P Core as $program/bin/p2p"
  elif ! { mkdir -p "${link%/*}" && ln -sf "$program/bin/p2p" "$link"; }; then
    say "Cannot create $link. Run P2P Core as $program/bin/p2p"
  fi
  sync -f "$program" /etc
}
