name: registry
services:
  web:
    path: .
    hosts: [registry.example]
    volumes: [storage:storage]
    update: { order: stop-first }
environments:
  staging:
    services:
      web: { hosts: [staging.registry.example] }
