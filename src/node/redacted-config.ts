import type { NodeConfig } from '../config/index.ts'

/** Returns the configuration without secrets, URL credentials or local paths. */
export function redactedConfig(config: NodeConfig): Record<string, unknown> {
  const {
    redisUrl,
    file: _file,
    homeDirectory: _home,
    storagePath: _storage,
    plotFile: _plot,
    acme,
    alerts,
    oidc,
    backup,
    etcd,
    ...shown
  } = config
  const { webhooks, email, script } = alerts
  return {
    ...shown,
    redisUrl: redisUrl === undefined ? undefined : hostOf(redisUrl),
    acme: acme?.directory,
    oidc: oidc?.issuer,
    etcd: { peerPort: etcd.peerPort, endpoints: etcd.endpoints },
    backup: backup && {
      everyMs: backup.everyMs,
      keep: backup.keep,
      places: backup.places.map(({ kind }) => kind),
    },
    // A webhook's path is often a secret.
    alerts: { webhooks: webhooks.map(({ url }) => hostOf(url)), email: email?.host, script: script !== undefined },
  }
}

function hostOf(url: string): string {
  const { protocol, host } = new URL(url)
  return `${protocol}//${host}`
}
