#!/bin/sh
# Generates a Next.js app in app/. The empty template does not download fonts while it builds.
set -e
npx --yes create-next-app@16.4.3 app --yes --empty --use-npm --skip-install --disable-git
cd app
npm pkg set scripts.build='NEXT_TELEMETRY_DISABLED=1 next build'
npm install --package-lock-only
