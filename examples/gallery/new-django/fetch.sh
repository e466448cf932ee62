#!/bin/sh
# Generates a project in app/ with Debian's Django, and adds WhiteNoise for its static files. Its requirements are wheels in app/wheels.
set -e
mkdir -p app/wheels
cd app
/usr/bin/django-admin startproject shop .
sed -i "/SecurityMiddleware/a\    'whitenoise.middleware.WhiteNoiseMiddleware'," shop/settings.py
sed -i "s/^DEBUG = .*/DEBUG = False/; s/^ALLOWED_HOSTS = .*/ALLOWED_HOSTS = ['web.example']/" shop/settings.py
echo "STATIC_ROOT = BASE_DIR / 'staticfiles'" >>shop/settings.py
printf -- '--no-index\n--find-links wheels\n' >requirements.txt
/usr/bin/python3 ../wheels.py wheels django asgiref pytz sqlparse whitenoise gunicorn >>requirements.txt
