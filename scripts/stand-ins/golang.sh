#!/bin/sh
# Debian 13's own Go is too old for PocketBase.
sed -i 's/ trixie / trixie-backports /p; s/-backports//' /etc/apt/sources.list
apt-get update
apt-get install golang-1.26-go ca-certificates gcc libc6-dev
ln -s /usr/lib/go-1.26/bin/* /usr/local/bin
rm -rf /usr/share/go-*/test /usr/share/go-*/api
