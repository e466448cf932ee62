storage: storage/packages
auth:
  htpasswd: { file: storage/htpasswd, max_users: 1 }
packages:
  '**': { access: $authenticated, publish: $authenticated }
