#!/bin/sh
# Makes app/ a Go module that declares templ as a tool. Git ignores the generated code.
set -e
cd app
go mod init files
go get go@1.25.0 github.com/lib/pq@v1.10.9 github.com/gorilla/sessions@v1.4.0 golang.org/x/crypto@v0.49.0
go get -tool github.com/a-h/templ/cmd/templ@v0.3.977
go tool templ generate
go mod tidy
