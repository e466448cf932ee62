name: blog
services:
  web:
    path: site
    hosts: [blog.example]
    volumes: [uploads:wp-content/uploads]
    uses: { db: db:sql }
    env: { DB_HOST: "{uses:db}" }
    secrets: { DB_PASSWORD: password }
  db:
    path: db
    exec:
      command: ./start.sh
      env: { MYSQL_UNIX_PORT: "{data}/mysql.sock", MYSQL_TCP_PORT: "{port}", DATA: "{data}/mysql" }
    ports: { sql: 0 }
    secrets: { MYSQL_PASSWORD: password }
    env: { MYSQL_DATABASE: wordpress, MYSQL_USER: wordpress }
environments:
  staging:
    services:
      web: { hosts: [staging.blog.example] }
