name: forge
services:
  web:
    path: .
    command: gitea web --port $PORT
    user: nobody
    hosts: [forge.example]
    volumes: [data]
    env: { GITEA_WORK_DIR: "{volume:data}" }
    release: mkdir -p {volume:data}/custom/conf && cp -n --no-preserve=mode app.ini {volume:data}/custom/conf
environments:
  staging:
    services:
      web: { hosts: [staging.forge.example] }
