#!/bin/sh
# Builds the disk of a freshly rented Debian 13 server in the directory $1, from the Debian mirror $2. The server has swap, AppArmor and an active
# ufw that admits only SSH. It has no way to a mirror, so the packages that `p2p setup` installs are in a package source on its own disk.
# Run it in a mount and PID namespace of its own.
set -eu
cd "$1"
export DEBIAN_FRONTEND=noninteractive

apt_install() {
  chroot root apt-get install -qy --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "$@"
}

# Nothing that the build writes has to survive a crash, and syncing it takes most of the time.
mkdir root
mount -t tmpfs -o mode=755,size=3G tmpfs root
debootstrap --variant=minbase trixie root "$2"
mount -t proc proc root/proc
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin root/usr/sbin/policy-rc.d
apt_install user-mode-linux kmod systemd-sysv udev dbus apparmor openssh-server ca-certificates curl e2fsprogs iproute2 procps ufw
chroot root apt-get clean
apt_install --download-only docker.io docker-cli docker-compose restic bubblewrap git git-lfs libatomic1 nftables postgresql
mkdir root/srv/packages
mv root/var/cache/apt/archives/*.deb root/srv/packages
(cd root/srv/packages && dpkg-scanpackages . >Packages)
echo 'deb [trusted=yes] file:/srv/packages ./' >root/etc/apt/sources.list
rm -rf root/usr/sbin/policy-rc.d root/var/lib/apt/lists/* root/var/cache/apt/*.bin

# The kernel is user-mode Linux, whose nftables lacks IPv4, and which lacks the modules for ufw's logging.
mkdir -p root/usr/lib/modules
mv root/usr/lib/uml/modules/* root/usr/lib/modules
for name in iptables ip6tables; do chroot root update-alternatives --set $name /usr/sbin/$name-legacy; done
sed -i 's/^ENABLED=.*/ENABLED=yes/; s/^LOGLEVEL=.*/LOGLEVEL=off/' root/etc/ufw/ufw.conf
cat >root/etc/systemd/system/first-boot.service <<END
[Unit]
ConditionPathExists=!/swap
Before=ssh.service
[Service]
Type=oneshot
ExecStart=ufw allow 22/tcp
ExecStart=mkswap --file --size 1G /swap
ExecStart=swapon /swap
ExecStart=sh -c 'echo /swap none swap >>/etc/fstab; sync'
[Install]
WantedBy=multi-user.target
END
echo '/dev/ubda / ext4 defaults 0 0' >root/etc/fstab
echo server >root/etc/hostname
echo '127.0.0.1 localhost server' >root/etc/hosts
: >root/etc/resolv.conf
printf '[Match]\nName=vec0\n[Network]\nAddress=10.9.0.1/24\nGateway=10.9.0.254\n' >root/etc/systemd/network/vec0.network
chroot root systemctl enable systemd-networkd first-boot
ssh-keygen -q -N '' -t ed25519 -f key
install -D -m 600 key.pub root/root/.ssh/authorized_keys
cp root/etc/ssh/ssh_host_ed25519_key.pub host-key.pub

# The kernel is a program that needs the C library of its own release, so it gets a root directory.
mkdir -p kernel/proc kernel/dev kernel/mnt
for file in /usr/bin/linux.uml $(chroot root ldd /usr/bin/linux.uml | grep -o '/[^ ]*'); do install -D "root$file" "kernel$file"; done
umount root/proc
mke2fs -q -t ext4 -d root disk.partial 20G
mv disk.partial disk
