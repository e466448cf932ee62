/** Secrets that a node reads from its environment at every start. The join token is not listed, because it is only needed once. */
export const NODE_SECRETS = [
  'P2P_PASSWORD',
  'P2P_REDIS_URL',
  'P2P_WEBHOOK_SECRET',
  'P2P_SMTP_PASSWORD',
  'P2P_OIDC_CLIENT_SECRET',
  'P2P_OTLP_HEADERS',
  'P2P_ACME_KEY',
  'AWS_ACCESS_KEY_ID',
  'AWS_SECRET_ACCESS_KEY',
  'AWS_SESSION_TOKEN',
] as const

/** Every environment variable that users can set for P2P Core. */
export const ENVIRONMENT_VARIABLES: readonly string[] = [
  ...NODE_SECRETS,
  'P2P_ALERT_URL',
  'P2P_ARCHIVE_PASSWORD',
  'P2P_CONTAINER_ENGINE',
  'P2P_FINGERPRINT',
  'P2P_JOIN_TOKEN',
  'P2P_NEW_PASSWORD',
  'P2P_RECOVERY_KEY',
  'P2P_STACK',
  'P2P_TOKEN',
  'P2P_URL',
  'P2P_USER_PASSWORD',
]
