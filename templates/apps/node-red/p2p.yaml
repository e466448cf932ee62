name: PROJECT
undo: auto
services:
  web:
    path: .
    build: true
    hosts: ["{{host}}"]
    volumes: [home:~]
    secrets: { ADMIN_PASSWORD: { generate: true, length: 32 } }
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
