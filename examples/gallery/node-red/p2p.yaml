name: flows
services:
  web:
    path: .
    hosts: [flows.example]
    volumes: [home:~]
    secrets: { PASSWORD: password }
environments:
  staging:
    services:
      web: { hosts: [staging.flows.example] }
