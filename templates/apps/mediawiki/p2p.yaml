name: PROJECT
undo: auto
services:
  db: { database: "mariadb:11.8" }
  web:
    image: mediawiki:1.43
    port: 80
    hosts: ["{{host}}"]
    volumes: [images:/var/www/html/images]
    release: sh /release.sh
    container:
      mounts:
        /var/www/html/LocalSettings.php: settings.php
        /usr/local/etc/php/conf.d/uploads.ini: uploads.ini
        /release.sh: release.sh
    secrets:
      ADMIN_PASSWORD: { generate: true, length: 32 }
      SECRET_KEY: { generate: true }
    env:
      SITE_URL: "https://{host:web}"
      DB_SERVER: "{url:db.host}:{url:db.port}"
      DB_NAME: "{url:db.name}"
      DB_USER: "{url:db.user}"
      DB_PASSWORD: "{url:db.password}"
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
