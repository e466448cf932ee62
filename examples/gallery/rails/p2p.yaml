name: notes
services:
  web:
    path: app
    hosts: [notes.example]
    volumes: [storage:storage]
    env: { DATABASE_URL: "sqlite3:storage/production.sqlite3" }
    secrets: { SECRET_KEY_BASE: password }
    release: ruby bin/rails db:migrate
environments:
  staging:
    services:
      web: { hosts: [staging.notes.example] }
