name: calendar
services:
  web:
    path: .
    command: >-
      /usr/bin/python3 -m radicale --config "" --hosts 127.0.0.1:$PORT --storage-filesystem-folder {volume:collections}
      --auth-type htpasswd --auth-htpasswd-encryption plain --auth-htpasswd-filename {file:users}
    exec: { files: { users: "admin:{secret:password}" } }
    hosts: [calendar.example]
    volumes: [collections]
environments:
  staging:
    services:
      web: { hosts: [staging.calendar.example] }
