#!/bin/sh
# Makes app/ a project of uv. Its lock file is written later, because that names the index.
set -e
cd app
uv init --bare --no-workspace --name files --python '>=3.11'
uv add --frozen 'fastapi[standard-no-fastapi-cloud-cli]' sqlmodel 'psycopg[binary]' pydantic-settings pyjwt 'pwdlib[argon2]'
