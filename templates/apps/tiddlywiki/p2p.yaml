name: PROJECT
undo: auto
services:
  web:
    path: .
    build: npx tiddlywiki wiki --init server
    command: tiddlywiki wiki --listen port=$PORT credentials={file:users}
    exec: { files: { users: "username,password\nadmin,{secret:ADMIN_PASSWORD}\n" } }
    hosts: ["{{host}}"]
    volumes: [wiki:wiki]
    secrets: { ADMIN_PASSWORD: { generate: true, length: 32 } }
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
