#!/bin/sh
cd /tmp || exit
apt-get download miniflux
dpkg-deb -x miniflux_*.deb /
