# Prepares a machine for a node. The join command (install.sh) and "p2p setup" (setup.sh) both include this file. They set `without` to the
# names of the programs to skip, and define other_way, which fails for a machine that cannot run the archive.

program=/opt/p2p-core
new=$program.new
link=/usr/local/bin/p2p
config=/etc/p2p-core/node.yaml
state=/var/lib/p2p-core
libraries=/etc/ld.so.conf.d/p2p-core.conf
unit=/etc/systemd/system/p2p.service
package_log=/var/log/p2p-core-packages.log

say() {
  printf '%s\n' "$*" >&2
}

fail() {
  say "p2p: $*"
  exit 1
}

has_systemd() {
  [ -d /run/systemd/system ]
}

is_wanted() {
  case " $without " in *" $1 "*) return 1 ;; esac
}

# Prints the Debian packages of the programs that this machine lacks. A program counts as present however it was installed.
missing_packages() {
  for entry in docker:dockerd:docker.io restic:restic:restic bubblewrap:bwrap:bubblewrap git:git:git git:git-lfs:git-lfs; do
    executable=${entry#*:}
    if is_wanted "${entry%%:*}" && ! PATH=$PATH:/usr/sbin:/snap/bin command -v "${executable%:*}" >/dev/null; then echo "${entry##*:}"; fi
  done
  if is_wanted docker && is_wanted git; then missing_compose; fi
  # Node.js needs this library.
  ls /usr/lib/*/libatomic.so.1 >/dev/null 2>&1 || echo libatomic1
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
run_apt() {
  DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -q -y -o DPkg::Lock::Timeout=120 "$@" >>"$package_log" 2>&1 9>&-
}

# Installs those of the packages that the machine's package sources offer, and names the others.
install_packages() {
  [ $# -gt 0 ] || return 0
  mkdir -p "${package_log%/*}"
  run_apt update || say "apt-get update failed: $(tail -n 1 "$package_log")"
  offered=
  for package; do
    if LC_ALL=C apt-cache policy "$package" 2>/dev/null | grep -q 'Candidate: [0-9]'; then
      offered="$offered $package"
    else
      say "Cannot install $package: no package source of this machine offers it"
    fi
  done
  [ -n "$offered" ] || return 0
  say "Installing$offered"
  # The node runs etcd itself, so the package must not start another one.
  case $offered in *etcd-server*) systemctl mask --quiet etcd.service ;; esac
  run_apt install --no-remove $offered && return
  say "apt-get install failed (see $package_log): $(tail -n 1 "$package_log")"
  return 1
}

create_user() {
  id p2p >/dev/null 2>&1 || useradd --system --user-group --home-dir /var/lib/p2p --no-create-home --shell /usr/sbin/nologin p2p
}

has_docker() {
  [ -S /run/docker.sock ] && getent group docker >/dev/null
}

# Lets the node run containers, unless its config file already names an engine.
use_docker() {
  is_wanted docker && has_docker && ! grep -q '^container_engine:' "$config" || return 0
  create_user
  usermod -aG docker p2p
  printf '\ncontainer_engine: unix:///run/docker.sock\n' >>"$config"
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
  if [ -e "$program" ]; then mv "$program" "$new/previous"; fi
  mv "$new/p2p-core" "$program"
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
}
