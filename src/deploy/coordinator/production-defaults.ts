import { isWholeSite, type Manifest, PRODUCTION_DEFAULTS } from '../../service/index.ts'
import type { Deployment } from '../contract/deployment.ts'
import { isBuiltProgram } from './folder-settings.ts'

const NODE_COMMAND = /\b(node|npm|npx|pnpm|yarn)\b/

/**
 * Gives a service that we build the defaults of 3.17, such as a writable folder and threads. One that has been built
 * since before then never gets them, because its code may rely on what they change.
 */
export function withProductionDefaults(
  deployment: Deployment,
  base: Deployment | undefined,
  { container }: Manifest = {},
): Deployment {
  const isNewProgram = isBuiltProgram(deployment) && !isBuiltProgram(base)
  const isNewContainer = !base && container?.env?.[PRODUCTION_DEFAULTS] !== undefined
  const hasDefaults = base?.hasProductionDefaults ?? (isNewProgram || isNewContainer)
  return hasDefaults ? { ...deployment, hasProductionDefaults: true } : deployment
}

/**
 * Gives a service `NODE_ENV=production`, without which packages such as Express show stack traces to visitors. Any program may start Node.js,
 * so each gets it, but a container keeps its image's variables.
 *
 * The variable changes what code does, so it arrives only with a deploy that replaces the processes, where a failure is rolled back.
 */
export function withNodeEnv(deployment: Deployment, base: Deployment | undefined, manifest: Manifest = {}): Deployment {
  const keepsProcesses = deployment.processGeneration === base?.processGeneration
  const runsOwnCode =
    !manifest.container && !manifest.managedDatabase && !manifest.managedBucket && !isWholeSite(manifest)
  const hasNodeEnv = keepsProcesses ? base.nodeEnv !== undefined : runsOwnCode
  return hasNodeEnv ? { ...deployment, nodeEnv: 'production' } : deployment
}

/** A backup may stop a service only once a deploy has replaced its processes, because the plan of that deploy announces the stops. */
export function withBackupStops(deployment: Deployment, base: Deployment | undefined): Deployment {
  const keepsProcesses = deployment.processGeneration === base?.processGeneration
  const mayStop = keepsProcesses ? base.stopsForBackups : !deployment.database && !deployment.bucket
  return mayStop ? { ...deployment, stopsForBackups: true } : deployment
}

/**
 * The deploy that sets `nodeEnv` also makes the node keep a home with the service's data.
 * @param homeWarnings say that the home has files, and is not part of the data now
 */
export function homeNotes(
  base: Deployment | undefined,
  { service, nodeEnv }: Deployment,
  homeWarnings: readonly string[],
): readonly string[] {
  if (homeWarnings.length === 0 || !base || base.nodeEnv || !nodeEnv) return homeWarnings
  return [
    `${service} keeps files in its home folder. From now on, they move with it and are backed up, and it waits for its node instead of starting elsewhere without them. If they are disposable, set "data: ephemeral"`,
  ]
}

/** The deploy that sets `nodeEnv` also makes the node close the ports that the service's file does not list. */
export function unlistedPortNotes(
  base: Deployment | undefined,
  { service, nodeEnv }: Deployment,
  manifest: Manifest,
): string[] {
  if (!base || base.nodeEnv || !nodeEnv || !manifest.permissions?.net) return []
  return [
    `From now on, ports that ${service} opens without listing them are closed to other machines. To publish one, add its number to "ports"`,
  ]
}

/** Tells the user when a deploy sets `NODE_ENV` for a Node.js service that has run without it. */
export function nodeEnvNotes(base: Deployment | undefined, deployment: Deployment, manifest: Manifest): string[] {
  if (!base || base.nodeEnv || !deployment.nodeEnv) return []

  const { exec, pythonService } = manifest
  const runsNode = exec ? NODE_COMMAND.test([exec.command, ...exec.args].join(' ')) : !pythonService
  const variables = {
    ...exec?.env,
    ...manifest.env,
    ...deployment.env,
    ...deployment.secrets,
    ...deployment.inherited?.env,
  }
  if (!runsNode || 'NODE_ENV' in variables) return []
  return [`${deployment.service} now runs with NODE_ENV=production. To use another value, set NODE_ENV under "env"`]
}
