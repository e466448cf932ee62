import { isWholeSite, type Manifest, programOf } from '../../service/index.ts'
import type { Deployment, DeployRequest } from '../contract/deployment.ts'
import { isFromFile, settingTextOf, type Worded } from '../contract/setting-text.ts'
import { missingGrants, NO_PERMISSIONS } from '../../bundles/index.ts'
import { applyChanges } from './next-deployment.ts'

/** Whether a manifest contains the placeholder for a secret or configuration value. */
export function hasPlaceholder(manifest: Manifest, kind: 'secret' | 'config', name: string): boolean {
  if (kind === 'secret' && manifest.container?.envSecret === name) return true
  // The node itself gives a bucket its secrets.
  if (kind === 'secret' && manifest.managedBucket) return true
  const text = JSON.stringify([programOf(manifest), manifest.env])
  return ['', '|url', '|key-id'].some((filter) => text.includes(`{${kind}:${name}${filter}}`))
}

/** Warns about each requested option that has no effect on this kind of service. */
export function unusedOptions(
  request: DeployRequest,
  deployment: Deployment,
  manifest: Manifest | undefined,
): string[] {
  // A rollback repeats every stored setting, including the defaults.
  if (!manifest || request.rollback) return []
  const worded = { deployment, manifest }
  const setting = settingTextOf(worded)
  const { job, count } = deployment
  const { placement, granted } = request
  // --grant applies to every service of a Compose file, and most need only a part of it.
  const unrequested =
    granted && !manifest.container?.compose ? missingGrants(granted, manifest.permissions ?? NO_PERMISSIONS) : []
  const unused: [isUnused: unknown, option: string, reason: string][] = [
    [job && request.update, setting('strategy'), 'a job has no rollout'],
    [job && deployment.check, setting('check'), 'a job has no visitors'],
    [job && request.healthyMs !== undefined, setting('healthy-for'), 'a job has no rollout'],
    [
      (job ?? count === 'every') && (placement?.perNodeMax ?? 1) > 1,
      setting('per-node'),
      'each node runs at most one instance',
    ],
    [count === 'every' && placement?.spreadBy, setting('spread-by'), 'it runs on every eligible node'],
    [
      unrequested.length > 0,
      setting('grant', unrequested.join(',')),
      `the service does not request that under "permissions"${isFromFile(worded) ? '' : ' in manifest.json'}`,
    ],
  ]
  return [
    ...unused.filter(([isUnused]) => isUnused).map(([, option, reason]) => `${option} has no effect: ${reason}`),
    ...unusedSettings(worded, 'secret', Object.keys(applyChanges({}, request.secrets))),
    ...unusedSettings(worded, 'config', Object.keys(request.config ?? {})),
  ]
}

function unusedSettings(
  worded: Worded & { manifest: Manifest },
  kind: 'secret' | 'config',
  names: readonly string[],
): string[] {
  const { manifest } = worded
  const option = isFromFile(worded) ? `The ${kind === 'secret' ? kind : 'configuration value'}` : `--${kind}`
  const place = isFromFile(worded)
    ? 'the service in p2p.yaml'
    : `"${manifest.exec ? 'exec' : 'container'}" in manifest.json`
  if (isWholeSite(manifest)) return names.map((name) => `${option} ${name} has no effect: a static site runs no code`)
  if (!programOf(manifest) || manifest.pythonService || manifest.typeScriptService) return []
  return names
    .filter((name) => !hasPlaceholder(manifest, kind, name))
    .map(
      (name) =>
        `${option} ${name} is passed only to "p2p exec" and health scripts, not to the program. Add "env": { "${name}": "{${kind}:${name}}" } to ${place}`,
    )
}
