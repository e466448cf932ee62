name: hello
services:
  web:
    path: .
    command: node server.js
    count: 2
    hosts: [hello.localhost]
    env: { GREETING: Hello from P2P Core }
    health: { kind: http, path: / }
