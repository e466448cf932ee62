#!/bin/sh
# Copies Debian's WordPress into site/. The archive from wordpress.org works as well.
set -e
mkdir debian
cd debian
apt-get download -qq wordpress wordpress-theme-twentytwentythree php-getid3 libjs-cropper libjs-underscore
for package in *.deb; do dpkg-deb -x "$package" .; done
rm usr/share/wordpress/.htaccess usr/share/wordpress/wp-config.php
cp -RL usr/share/wordpress/. ../site
cd ..
rm -r debian
