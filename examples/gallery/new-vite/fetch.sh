#!/bin/sh
# Generates a Vite site with React in app/.
set -e
npx --yes create-vite@9.4.1 app --template react-ts --no-interactive
cd app
npm install --package-lock-only
