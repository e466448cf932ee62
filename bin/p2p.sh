#!/bin/sh
# Runs P2P Core with its bundled Node.js, or explains why it cannot run. In installations without npm this script is
# bin/p2p, next to lib/node and lib/p2p-core/. It can be symlinked from anywhere.
set -eu

refuse() {
  printf 'p2p: %s\n' "$1" >&2
  exit 1
}

self=$0
while :; do
  case $self in */*) ;; *) self=./$self ;; esac
  [ -L "$self" ] || break
  target=$(readlink "$self")
  case $target in /*) self=$target ;; *) self=${self%/*}/$target ;; esac
done
lib=$(CDPATH='' cd -- "${self%/*}/../lib" 2>/dev/null && pwd -P) || lib=
node=$lib/node
if [ ! -f "$node" ] || [ ! -f "$lib/p2p-core/bin/p2p.cjs" ]; then
  refuse "the installation is incomplete: the lib directory for $self is missing or damaged. Reinstall P2P Core."
fi

# Node.js is started with "--", because it would otherwise treat --env-file as its own option.
# The dynamic loader can list a binary's libraries in a few milliseconds, without running it.
machine=$(uname -m)
case $machine in
  x86_64) loader=/lib64/ld-linux-x86-64.so.2 ;;
  aarch64) loader=/lib/ld-linux-aarch64.so.1 ;;
  *) loader= ;;
esac
if [ -x "$loader" ] && found=$(LD_TRACE_LOADED_OBJECTS=1 "$loader" "$node" 2>&1); then
  case $found in *'not found'*) ;; *) exec "$node" -- "$lib/p2p-core/bin/p2p.cjs" "$@" ;; esac
fi

# Byte 18 of an ELF binary identifies its CPU architecture.
case $machine:$(od -An -tx1 -j18 -N1 "$node") in
  'x86_64: 3e' | 'aarch64: b7') ;;
  *': b7') refuse "this build is for Linux on arm64, but this machine is $(uname -s) on $machine. Install the matching build." ;;
  *) refuse "this build is for Linux on x64, but this machine is $(uname -s) on $machine. Install the matching build." ;;
esac
if [ ! -x "$loader" ]; then
  # A musl build of Node.js, as served by a coordinator on Alpine, reports missing libraries itself.
  found=$("$node" --version 2>&1) && exec "$node" -- "$lib/p2p-core/bin/p2p.cjs" "$@"
  case $found in
    *'loading shared library'*) refuse "a required library is missing. Install it with \"apk add libstdc++\". $found" ;;
  esac
  refuse 'this build requires Linux with glibc. Install Node.js 24 or later from your distribution, then install P2P Core with npm.'
fi
case $found in
  *GLIBC_*'not found'*)
    refuse "glibc 2.28 or later is required, but this machine has $(getconf GNU_LIBC_VERSION). Use a newer system, such as Debian 10, Ubuntu 20.04 or RHEL 8." ;;
esac
missing=$(printf '%s\n' "$found" | sed -n 's/^[[:space:]]*\(lib[^ ]*\) => not found.*/\1/p' | tr '\n' ' ')
missing=${missing% }
refuse "missing libraries: ${missing:-$found}. Install them with \"apt install libatomic1 libstdc++6\" on Debian and Ubuntu, or \"dnf install libatomic libstdc++\" on Fedora and RHEL."
