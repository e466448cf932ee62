#!/bin/sh
# Makes app/ a Go module.
set -e
cd app
go mod init files
go get go@1.25.0 github.com/pocketbase/pocketbase@v0.36.8
go mod tidy
