#!/bin/sh
apt-get install php-cli php-mysql php-intl php-mbstring php-xml php-apcu
cd /tmp || exit
apt-get download mediawiki mediawiki-classes
for package in *.deb; do dpkg-deb -x "$package" .; done
mkdir /var/www
mv usr/share/mediawiki /var/www/html
cd /var/www/html || exit
find . -maxdepth 1 -type l -delete
mv skins-core skins || true
mkdir -p images cache extensions
rm -rf extensions-core includes/PlatformSettings.php
find . -path '*/i18n/*' -name '*.json' ! -name en.json -delete
