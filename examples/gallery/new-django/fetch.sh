#!/bin/sh
# Generates a project in app/ with Django's own command, and adds WhiteNoise for its static files.
set -e
mkdir app
cd app
uv tool run --constraints ../pins.txt --from django django-admin startproject shop .
sed -i "/SecurityMiddleware/a\    'whitenoise.middleware.WhiteNoiseMiddleware'," shop/settings.py
sed -i "s/^DEBUG = .*/DEBUG = False/; s/^ALLOWED_HOSTS = .*/ALLOWED_HOSTS = ['web.example']/" shop/settings.py
echo "STATIC_ROOT = BASE_DIR / 'staticfiles'" >>shop/settings.py
grep -v -e database-url -e psycopg2 ../pins.txt >requirements.txt
