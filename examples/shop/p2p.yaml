name: shop
services:
  db: { database: "postgres:17" }
  web:
    path: web
    hosts: [shop.example]
    env: { ORDERS_URL: "{url:orders}", DELIVERY_URL: "{url:delivery}" }
  delivery: { path: delivery }
  orders: { path: orders }
  stock: { path: stock, env: { DATABASE_URL: "{url:db}" } }
  invoices: { path: invoices, env: { DATABASE_URL: "{url:db}" }, config: { prefix: INV } }
environments:
  staging:
    services:
      web: { hosts: [staging.shop.example] }
      invoices: { config: { prefix: TEST } }
