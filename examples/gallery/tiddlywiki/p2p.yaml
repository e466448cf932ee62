name: notebook
services:
  web:
    path: .
    command: tiddlywiki wiki --listen port=$PORT credentials={file:users}
    exec: { files: { users: "username,password\nadmin,{secret:password}\n" } }
    hosts: [notebook.example]
    volumes: [wiki:wiki]
    update: { order: stop-first }
environments:
  staging:
    services:
      web: { hosts: [staging.notebook.example] }
