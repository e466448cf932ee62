name: PROJECT
undo: auto
services:
  db: { database: "postgres:17" }
  web:
    image: adminer:6
    port: 8080
    hosts: ["{{host}}"]
    login: operator # Keep it: Adminer connects to any server that a visitor names
    env: { ADMINER_DEFAULT_SERVER: "{url:db.host}:{url:db.port}" }
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
