name: PROJECT
undo: auto
services:
  db: { database: "postgres:17" }
  web:
    image: miniflux/miniflux:2.3.6
    port: 8080
    hosts: ["{{host}}"]
    secrets: { ADMIN_PASSWORD: { generate: true, length: 32 } }
    env:
      DATABASE_URL: "{url:db}?sslmode=disable"
      BASE_URL: "https://{host:web}"
      RUN_MIGRATIONS: 1
      CREATE_ADMIN: 1
      ADMIN_USERNAME: admin
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
