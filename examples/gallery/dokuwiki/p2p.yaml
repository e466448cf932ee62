name: wiki
services:
  web:
    path: site
    hosts: [wiki.example]
    volumes: [data:data, conf:conf]
environments:
  staging:
    services:
      web: { hosts: [staging.wiki.example] }
