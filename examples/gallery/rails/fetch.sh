#!/bin/sh
# Generates an application in app/ with Debian's Rails, and locks it to the gems that Debian has installed.
set -e
rails new app --quiet --minimal --skip-bundle --skip-git --skip-test --skip-sprockets --skip-listen --skip-javascript
cd app
sed -i '/byebug\|tzinfo-data/d' Gemfile
bundle install --local --quiet
ruby bin/rails generate scaffold Note text:string --quiet --no-stylesheets
sed -i '/stylesheet_link_tag/d' app/views/layouts/application.html.erb
