name: PROJECT
undo: auto
services:
  web:
    path: .
    build: true
    command: verdaccio --config {file:config.yaml} --listen 127.0.0.1:$PORT
    hosts: ["{{host}}"]
    volumes: [storage]
    secrets: { ADMIN_PASSWORD: { generate: true, length: 32 } }
    exec:
      files:
        users: "admin:{PLAIN}{secret:ADMIN_PASSWORD}\n"
        config.yaml: |
          storage: {volume:storage}
          auth:
            htpasswd: { file: ./users, max_users: -1 }
          packages:
            "**": { access: $authenticated, publish: $authenticated }
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
