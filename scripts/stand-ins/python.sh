#!/bin/sh
apt-get install python3-venv python3-dev python3-pip python-is-python3 gcc libc6-dev ca-certificates
rm -rf /usr/lib/*/libpython*.a /usr/lib/python3*/config-*/*.a /usr/lib/python3*/EXTERNALLY-MANAGED
