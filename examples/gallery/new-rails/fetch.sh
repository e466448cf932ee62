#!/bin/sh
# Generates an application with a page and a style sheet in app/, with Debian's Rails. Its gems are in app/vendor/cache.
set -e
rails new app --quiet --skip-bundle --skip-test --skip-javascript --skip-spring --skip-listen --skip-bootsnap --skip-jbuilder
cd app
rm -rf .git
sed -i '/byebug\|tzinfo-data\|sass-rails\|web-console\|rack-mini-profiler/d' Gemfile
bundle install --local --quiet
ruby bin/rails generate controller Pages home --quiet
mkdir -p vendor/cache
ruby ../gems.rb vendor/cache
