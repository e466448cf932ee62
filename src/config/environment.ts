/** Secrets that a node reads from its environment at every start. The join token is not listed, because it is only needed once. */
export const NODE_SECRETS = [
  /** Password that unlocks the vault instead of the key file. */
  'P2P_PASSWORD',
  /** Overrides `redis_url`. Use it if the URL contains a password. */
  'P2P_REDIS_URL',
  /** Secret that signs alert webhooks. */
  'P2P_WEBHOOK_SECRET',
  /** SMTP password for `alerts.email.user`. */
  'P2P_SMTP_PASSWORD',
  /** Client secret for the OpenID Connect provider in `oidc`. A public client needs none. */
  'P2P_OIDC_CLIENT_SECRET',
  /** Headers for `otlp_endpoint`, as `Name=value,Name=value` with percent-encoded values. */
  'P2P_OTLP_HEADERS',
  /** Key for the certificate authority account `acme.key_id`. */
  'P2P_ACME_KEY',
  /** Access key ID for S3 backups. */
  'AWS_ACCESS_KEY_ID',
  /** Secret access key for S3 backups. */
  'AWS_SECRET_ACCESS_KEY',
  /** Session token, if the credentials for S3 backups are temporary. */
  'AWS_SESSION_TOKEN',
] as const

/** Every environment variable that users can set for P2P Core. */
export const ENVIRONMENT_VARIABLES: readonly string[] = [
  ...NODE_SECRETS,
  /** A [coding agent's](docs/guides/agents.md) token. Only `p2p mcp` reads it, and only if `P2P_TOKEN` is not set. */
  'P2P_AGENT_TOKEN',
  /** A Slack, Discord, ntfy or other webhook URL, which `p2p setup` adds as an alert target. */
  'P2P_ALERT_URL',
  /** The archive's password, for `p2p storage import`. */
  'P2P_ARCHIVE_PASSWORD',
  /** Overrides `container_engine`. `p2p local` and `p2p dev` pass it to their nodes. */
  'P2P_CONTAINER_ENGINE',
  /** The other coordinators' URLs, separated by commas. With `P2P_TOKEN`, they are tried if `P2P_URL` does not respond. */
  'P2P_FALLBACK_URLS',
  /** The fingerprint from `p2p ca show`. `P2P_TOKEN` is sent only to a server that matches it. */
  'P2P_FINGERPRINT',
  /** Token with which a new worker joins the cluster, like `--join`. */
  'P2P_JOIN_TOKEN',
  /** The vault's new password, for `p2p storage rekey`. */
  'P2P_NEW_PASSWORD',
  /** Recovery key that unlocks the vault if the key file or password is lost. */
  'P2P_RECOVERY_KEY',
  /** `1` makes `p2p` print the stack trace of an unexpected error. */
  'P2P_STACK',
  /** A service account's token. With `P2P_URL` and `P2P_FINGERPRINT`, it [replaces `p2p login`](docs/guides/ci.md). */
  'P2P_TOKEN',
  /** The node that commands connect to, like `--url`. */
  'P2P_URL',
  /** A user's password, for `p2p login --name`, `p2p users add --password` and `p2p setup`. */
  'P2P_USER_PASSWORD',
]
