#!/bin/sh
apt-get install ruby-bundler ruby-railties ruby-activerecord ruby-rails-propshaft ruby-pg puma tzdata
install -d -m 1777 /usr/local/bundle
# Bundler would download the gems of the standard library.
gems=/usr/share/rubygems-integration/all
for file in /usr/lib/ruby/gems/*/specifications/default/*; do
  name=$(basename "$file" .gemspec)
  case $name in bundler-*) continue ;; esac
  sed '/^# stub: .*extconf/d; /s\.extensions =/d' "$file" >"$gems/specifications/$name.gemspec"
  mkdir -p "$gems/gems/$name/lib"
done
