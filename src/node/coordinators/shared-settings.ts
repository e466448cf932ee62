import { hash } from 'node:crypto'
import { canonicalJson } from '../../base/json/canonical-json.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { NodeConfig } from '../../config/index.ts'

/** SHA-256 of each configuration key that must be the same on all coordinators. */
export type SettingDigests = Record<string, string>

/** Secrets from the environment count. Files count only by their presence, because their paths differ between machines. */
export function settingDigests({
  acme,
  // A coordinator of 3.20 leaves this field out, and must compute the same digest.
  alerts: { webhookSecret: _webhookSecret, ...alerts },
  backup,
  oidc,
  certificateLifetimeMs,
  etcd,
}: NodeConfig): SettingDigests {
  const settings = {
    acme: acme && { ...acme, caFile: acme.caFile !== undefined },
    alerts: { ...alerts, script: alerts.script !== undefined },
    backup: backup && {
      ...backup,
      places: backup.places.map((place) =>
        place.kind === 's3' ? [place.name, place.accessKeyId ?? '', place.secretAccessKey ?? ''] : place.name,
      ),
      credentials: { ...backup.credentials, file: backup.credentials.file !== undefined },
    },
    oidc: oidc && { ...oidc, caFile: oidc.caFile !== undefined },
    certificate_lifetime: certificateLifetimeMs,
    etcd_endpoints: etcd.endpoints.toSorted(),
  }
  const digest = (value: unknown): string => hash('sha256', canonicalJson(value) ?? '', 'base64url')
  return Object.fromEntries(Object.entries(settings).map(([key, value]) => [key, digest(value)]))
}

/** Describes how a node's settings differ from those of the node `from`. Returns undefined if they do not. */
export function settingsProblem(theirs: SettingDigests, expected: SettingDigests, from: NodeId): string | undefined {
  // A later release may compare more keys.
  const keys = Object.keys(expected).filter((key) => key in theirs && theirs[key] !== expected[key])
  if (keys.length === 0) return undefined
  return `The configuration differs from that of ${from} in ${keys.join(', ')}. Use the same values on all coordinators, including secrets in the environment, and restart the node`
}
