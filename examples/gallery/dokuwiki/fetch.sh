#!/bin/sh
# Gathers Debian's DokuWiki in site/, in the layout of the archive from dokuwiki.org, which works as well.
set -e
apt-get download -qq dokuwiki
dpkg-deb -x dokuwiki_*.deb debian
mv debian/usr/share/dokuwiki site
rm site/.htaccess site/inc/preload.php site/lib/plugins site/lib/tpl
mv debian/var/lib/dokuwiki/lib/* site/lib
mv debian/var/lib/dokuwiki/data site/data
find debian/etc/dokuwiki -type l -delete
mv debian/etc/dokuwiki site/conf
sed -i 's,/var/lib/dokuwiki/data,./data,' site/conf/dokuwiki.php
rm -r debian dokuwiki_*.deb
