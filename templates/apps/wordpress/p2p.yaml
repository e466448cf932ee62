name: PROJECT
undo: auto
services:
  db: { database: "mariadb:11.8" }
  web:
    image: wordpress:apache # A newer image updates only PHP and Apache. Update WordPress in its own dashboard
    port: 80
    hosts: ["{{host}}"]
    login: operator # Change it to "none" once you have created the admin
    volumes: [site:/var/www/html]
    container:
      mounts: { /usr/local/etc/php/conf.d/uploads.ini: uploads.ini }
    env:
      SITE_URL: "https://{host:web}"
      WORDPRESS_CONFIG_EXTRA: define('WP_HOME', getenv('SITE_URL')); define('WP_SITEURL', WP_HOME);
      WORDPRESS_DB_HOST: "{url:db.host}:{url:db.port}"
      WORDPRESS_DB_NAME: "{url:db.name}"
      WORDPRESS_DB_USER: "{url:db.user}"
      WORDPRESS_DB_PASSWORD: "{url:db.password}"
environments:
  staging:
    services:
      web:
        hosts: ["{{staging-host}}"]
