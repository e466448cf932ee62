name: PROJECT
undo: auto
services:
  db: { database: "postgres:17" }
  web:
    image: docker.gitea.com/gitea:28
    port: 3000
    hosts: ["{{host}}"]
    login: operator # Change it to "none" once you have created the admin
    volumes: [data:/data]
    secrets:
      # Gitea encrypts second factors and other credentials with this key. Do not add or change it if Gitea already has data.
      GITEA__security__SECRET_KEY: { generate: true }
    env:
      GITEA__server__ROOT_URL: "https://{host:web}"
      GITEA__server__DISABLE_SSH: true
      GITEA__service__DISABLE_REGISTRATION: true
      GITEA__database__DB_TYPE: postgres
      GITEA__database__HOST: "{url:db.host}:{url:db.port}"
      GITEA__database__NAME: "{url:db.name}"
      GITEA__database__USER: "{url:db.user}"
      GITEA__database__PASSWD: "{url:db.password}"
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
