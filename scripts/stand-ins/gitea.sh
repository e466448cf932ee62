#!/bin/sh
# Debian has no Gitea, so the tests add conda-forge's when they load the image.
apt-get install git wget
useradd --home-dir /data/git git
install /dev/stdin /usr/local/bin/start <<'END'
#!/bin/sh -e
export GITEA_WORK_DIR=/data/gitea GITEA_CUSTOM=/data/gitea HOME=/data/git USER=git
mkdir -p /data/gitea/conf /data/git
env | sed -n 's/^GITEA__\([a-z]*\)__/[\1]\n/p' >>/data/gitea/conf/app.ini
chown -R git: /data
exec setpriv --reuid git --regid git --clear-groups gitea web
END
