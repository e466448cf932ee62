#!/bin/sh
# Generates a pnpm workspace in app/, with a NestJS server that imports a package of the workspace.
set -e
npm install --prefix . --no-save pnpm@12.31.0
PATH=$PWD/node_modules/.bin:$PATH
mkdir -p app/apps app/packages/greeting
cd app
(cd apps && npx --yes @nestjs/cli@12.0.15 new web --package-manager pnpm --skip-install --skip-git --no-observe </dev/null)
pnpm init
printf 'packages: [apps/*, packages/*]\n' >pnpm-workspace.yaml
printf 'dist\nnode_modules\n' >.gitignore
echo '{ "name": "greeting", "main": "dist/index.js", "scripts": { "build": "tsc --declaration --outDir dist index.ts" } }' >packages/greeting/package.json
echo "export const greeting = 'Hello from the workspace'" >packages/greeting/index.ts
sed -i "1i import { greeting } from 'greeting';
s/'Hello World!'/greeting/" apps/web/src/app.service.ts
pnpm --filter greeting add --lockfile-only --save-dev typescript@5
pnpm --filter web add --lockfile-only 'greeting@workspace:*'
