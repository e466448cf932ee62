#!/bin/sh
set -e
npm install --no-audit --no-fund --loglevel=error
node_modules/.bin/tiddlywiki wiki --init server
