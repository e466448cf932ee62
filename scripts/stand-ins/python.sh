#!/bin/sh
apt-get install python3-venv python3-dev python-is-python3 gcc libc6-dev python3-setuptools \
  python3-django python3-psycopg2 python3-whitenoise python3-gunicorn python3-packaging python3-poetry python3-poetry-plugin-export
mkdir /srv/wheels
python3 /tmp/wheels.py /srv/wheels asgiref django gunicorn packaging psycopg2 sqlparse whitenoise
cp /usr/share/python-wheels/setuptools* /srv/wheels
printf '[global]\nno-index = true\nfind-links = /srv/wheels\n' >/etc/pip.conf
mkdir /etc/uv
printf 'no-index = true\nfind-links = ["/srv/wheels"]\n' >/etc/uv/uv.toml

# Poetry's wheel refers to Debian's copy, which only an environment with that wheel can import.
mv /usr/lib/python3/dist-packages /srv/poetry
rm /usr/bin/poetry
python3 - <<'END'
import zipfile
for name, files in {
    'poetry': {'poetry.pth': '/srv/poetry', 'poetry-2.dist-info/entry_points.txt': '[console_scripts]\npoetry = poetry.console.application:main'},
    'poetry_plugin_export': {'poetry_plugin_export-2.dist-info/entry_points.txt': '[poetry.application.plugin]\nexport = poetry_plugin_export.plugins:ExportApplicationPlugin'},
}.items():
    with zipfile.ZipFile(f'/srv/wheels/{name}-2-py3-none-any.whl', 'w') as wheel:
        info = {'METADATA': f'Metadata-Version: 2.1\nName: {name}\nVersion: 2\n', 'WHEEL': 'Wheel-Version: 1.0\n', 'RECORD': ''}
        for path, text in (files | {f'{name}-2.dist-info/{file}': text for file, text in info.items()}).items():
            wheel.writestr(path, text)
END
rm -rf /usr/lib/*/libpython*.a /usr/lib/python3*/config-*/*.a
