production:
  adapter: postgresql
