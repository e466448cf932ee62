#!/bin/sh
# Generates a site in app/ with Wagtail's own command.
set -e
mkdir app
uv tool run --constraints pins.txt wagtail start mysite app
