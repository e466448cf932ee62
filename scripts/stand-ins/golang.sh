#!/bin/sh
apt-get install golang-go ca-certificates zip golang-github-go-chi-chi-dev golang-github-lib-pq-dev
# A module proxy in a folder.
for each in github.com/go-chi/chi/v5@v5.2.0 github.com/lib/pq@v1.10.9; do
  module=${each%@*} version=${each#*@}
  mkdir -p "/tmp/$each" "/srv/modules/$module/@v"
  (cd "/usr/share/gocode/src/${module%/v5}" && find . \( -name '*.go' -o -path ./go.mod \) ! -name '*_test.go' ! -path './_*' -exec cp --parents {} "/tmp/$each" \;)
  cp "/tmp/$each/go.mod" "/srv/modules/$module/@v/$version.mod"
  echo "{\"Version\":\"$version\"}" >"/srv/modules/$module/@v/$version.info"
  (cd /tmp && zip -qrD "/srv/modules/$module/@v/$version.zip" "$each")
done
rm -rf /usr/share/go-*/test /usr/share/go-*/src/cmd
