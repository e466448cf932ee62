#!/bin/sh
apt-get install python3-venv python3-dev python-is-python3 gcc libc6-dev python3-setuptools \
  python3-django python3-psycopg2 python3-whitenoise python3-gunicorn python3-packaging
mkdir /srv/wheels
python3 /tmp/wheels.py /srv/wheels asgiref django gunicorn packaging psycopg2 sqlparse whitenoise
cp /usr/share/python-wheels/setuptools* /srv/wheels
printf '[global]\nno-index = true\nfind-links = /srv/wheels\n' >/etc/pip.conf
rm -rf /usr/lib/python3/dist-packages /usr/lib/*/libpython*.a /usr/lib/python3*/config-*/*.a
