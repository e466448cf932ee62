name: PROJECT
undo: auto
services:
  db: { database: "postgres:17" }
  web:
    image: redmine:7.0
    port: 3000
    hosts: ["{{host}}"]
    login: operator # Change it to "none" once you have changed the admin's password
    volumes: [files:/usr/src/redmine/files]
    deadline: 10m # The first start runs several hundred migrations
    startTimeoutMs: 600000
    secrets: { SECRET_KEY_BASE: { generate: true } }
    env:
      REDMINE_DB_POSTGRES: "{url:db.host}"
      REDMINE_DB_PORT: "{url:db.port}"
      REDMINE_DB_DATABASE: "{url:db.name}"
      REDMINE_DB_USERNAME: "{url:db.user}"
      REDMINE_DB_PASSWORD: "{url:db.password}"
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
