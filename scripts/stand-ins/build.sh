#!/bin/sh
# Writes the files of a stand-in for an official image to $1/$2.tar.gz, from the Debian mirror $3. The script $2.sh runs in a minimal Debian 13.
# Tests reach no package registry, so the stand-ins for Ruby and PHP also hold the packages of their apps in the gallery.
# Run it in a mount and PID namespace of its own.
set -eu
here=$(dirname "$(readlink -f "$0")")
cd "$1"
root=$(mktemp -d)
mount -t tmpfs -o mode=755,size=3G tmpfs "$root"
if [ "$2" = debian ]; then debootstrap --variant=minbase trixie "$root" "$3"; else tar -xzf debian.tar.gz -C "$root"; fi
mount -t proc proc "$root/proc"
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
echo 'APT::Install-Recommends "false"; APT::Get::Assume-Yes "true";' >"$root/tmp/apt.conf"
echo "deb $3 trixie main" >"$root/etc/apt/sources.list"
cp /etc/resolv.conf "$root/etc"
if [ "$2" != debian ]; then
  cp "$here/$2.sh" "$root/tmp/install.sh"
  env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive APT_CONFIG=/tmp/apt.conf chroot "$root" sh -c 'apt-get update && sh -eu /tmp/install.sh'
fi
umount "$root/proc"
# Without package sources, apt-get installs only what is there already.
(cd "$root" && rm -rf etc/apt/sources.list var/lib/apt/lists/* var/cache/apt/* usr/share/doc usr/share/locale tmp/*)
tar -C "$root" -I 'gzip -1' -cf "$2.partial" .
mv "$2.partial" "$2.tar.gz"
umount "$root"
rmdir "$root"
