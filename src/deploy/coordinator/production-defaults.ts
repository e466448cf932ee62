import { isWholeSite, type Manifest, PRODUCTION_DEFAULTS } from '../../service/index.ts'
import type { Deployment } from '../contract/deployment.ts'
import { isBuiltProgram } from './folder-settings.ts'

const NODE_COMMAND = /\b(node|npm|npx|pnpm|yarn)\b/

/**
 * Adds the defaults with which a deployment's processes start. They change what code does, so they arrive only with a deploy that replaces
 * the processes, where the plan announces them and a failure is rolled back.
 */
export function withStartDefaults(next: Deployment, base: Deployment | undefined, manifest: Manifest = {}): Deployment {
  const keepsProcesses = next.processGeneration === base?.processGeneration
  const { hasProductionDefaults, nodeEnv, stopsForBackups } = keepsProcesses ? base : defaultsOf(next, manifest)
  return {
    ...next,
    ...(hasProductionDefaults && { hasProductionDefaults }),
    ...(nodeEnv && { nodeEnv }),
    ...(stopsForBackups && { stopsForBackups }),
  }
}

function defaultsOf(deployment: Deployment, manifest: Manifest): Partial<Deployment> {
  const { container, managedDatabase, managedBucket } = manifest
  const isBuilt = isBuiltProgram(deployment) || container?.env?.[PRODUCTION_DEFAULTS] !== undefined
  // Without NODE_ENV, packages such as Express show stack traces to visitors. Any program may start Node.js, but an image has its own variables.
  const runsOwnCode = !container && !managedDatabase && !managedBucket && !isWholeSite(manifest)
  return {
    ...(isBuilt && { hasProductionDefaults: true }),
    ...(runsOwnCode && { nodeEnv: 'production' }),
    ...(!deployment.database && !deployment.bucket && { stopsForBackups: true }),
  }
}

/** Names the opt-outs when a deploy gives the production defaults to a service that has run without them. */
export function productionDefaultsNotes(base: Deployment | undefined, next: Deployment, manifest: Manifest): string[] {
  if (!base || base.hasProductionDefaults || !next.hasProductionDefaults || manifest.typeScriptService) return []

  const notes = []
  if (!(PRODUCTION_DEFAULTS in { ...manifest.env, ...next.env, ...next.inherited?.env }))
    notes.push(
      `If ${next.service} uses Python or Java, it now gets the defaults for threads, secure cookies and heap size. To run without them, set ${PRODUCTION_DEFAULTS}: "0" under "env"`,
    )
  if (isBuiltProgram(next) && manifest.readOnly === undefined && manifest.user === undefined)
    notes.push(
      `${next.service} can now write to its folder, which each start resets. To prevent that, set "readOnly: true"`,
    )
  return notes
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
