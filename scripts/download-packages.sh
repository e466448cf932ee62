#!/bin/sh
# Runs in a copy of an app of the gallery. It generates the app, and downloads all that its build needs into packages/, which a test then
# serves as a mirror (test/e2e/support/package-mirror.ts).
set -eu
packages=$PWD/packages
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$packages"

export GOMODCACHE="$scratch/go" GOFLAGS=-modcacherw GOTOOLCHAIN=local CGO_ENABLED=0
export MAVEN_USER_HOME="$scratch/wrapper" MAVEN_OPTS="-Dmaven.repo.local=$packages/maven -XX:TieredStopAtLevel=1"
export UV_PYTHON=/usr/bin/python3
if [ -f fetch.sh ]; then sh fetch.sh; fi

if [ -f pins.txt ]; then
  # Programs run on this machine's Python, and containers on that of the stand-in.
  for version in "$(/usr/bin/python3 -V | cut -d ' ' -f 2)" 3.13; do
    /usr/bin/python3 -m pip download --no-deps --only-binary :all: --ignore-requires-python \
      --python-version "$version" --dest "$packages/python" -r pins.txt
  done
fi

if [ -d app ]; then cd app; fi

if [ -f go.mod ]; then
  go mod tidy
  go mod download
  mv "$GOMODCACHE/cache/download" "$packages/go"
fi

if [ -f pom.xml ]; then
  maven=mvn
  if [ -f mvnw ]; then maven=./mvnw; fi

  # Plugins resolve packages as they run, so only a build finds them all.
  $maven --batch-mode --quiet -DskipTests package >&2
  rm -r target
fi
