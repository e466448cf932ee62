import { usageError } from '../../base/errors.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import type { PackedBundle } from '../../bundles/index.ts'
import type { PackOptions } from '../../builds/packing/pack-bundle.ts'
import { plain } from '../../client/terminal/style.ts'
import { findDeployment } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'
import type { DeployFlags } from './deploy-flags.ts'
import type { ServiceSettings } from './service-settings.ts'
import { asFlag } from '../../deploy/contract/setting-text.ts'
import { type NameOf, SpecError } from './spec-keys.ts'

export type PackFlags = DeployFlags & {
  host?: string[]
  /** Whether the project file asks for a node to build the image. */
  buildsOnNode?: boolean
  reserved?: PackOptions['reserved']
}

/**
 * Returns the names of the secrets that a service will have after the deploy: the ones given with `--secret`, plus the ones kept from its
 * current deployment.
 */
export async function secretNames(session: Session, service: string, flags: DeployFlags): Promise<string[]> {
  const provided = flagSecrets(flags)
  const invalid = provided.find((name) => !/^[A-Za-z_]\w*$/.test(name))
  if (invalid !== undefined) {
    throw usageError(
      `--secret ${invalid}: an app without "exec" in its manifest receives its secrets as environment variables. Use only letters, digits and "_" in the name`,
    )
  }
  const retained = Object.keys((await currentDeployment(session, service))?.secrets ?? {})
  return [...provided, ...retained.filter((name) => !flags.unsetSecret?.includes(name))]
}

/** Returns the release command that the flags set or the current deployment keeps, or null with `--no-release`. */
export async function releaseCommand(session: Session, service: string, flags: DeployFlags) {
  if (flags.release !== undefined) return flags.release === false ? null : flags.release
  const { release } = (await currentDeployment(session, service)) ?? {}
  return release?.is_from_manifest ? undefined : release?.command
}

/** Whether the service is deployed as something other than a container, and no flag asks for one. */
export async function staysProcess(session: Session, service: string, flags: PackFlags): Promise<boolean> {
  if ((flags.port ?? flags.pull ?? flags.platform) !== undefined) return false
  const current = await currentDeployment(session, service)
  return current !== undefined && !(ENGINE_LABEL in current.placement.labels)
}

/**
 * @param session needed only for a service that keeps its current kind of job
 * @throws {CliError} P2P_CLI_USAGE if a setting would have no effect on the packed service
 */
export async function checkOptions(
  session: Session | undefined,
  packed: PackedBundle,
  spec: ServiceSettings,
  nameOf: NameOf,
): Promise<void> {
  const { service, manifest } = packed.manifest
  const name = plain(service)
  if (!manifest.container) refuseContainerFlags(spec, `${name} is not a container`, nameOf)
  if (packed.runs === 'files') {
    const provided = [
      ...namesSet(spec.secrets).map((secret) => `${nameOf('secrets')} ${secret}`),
      ...(namesSet(spec.env).length > 0 ? [nameOf('env')] : []),
      ...(spec['env-file'] ? [nameOf('env-file')] : []),
      ...(namesSet(spec.uses).length > 0 ? [nameOf('uses')] : []),
      ...(typeof spec.config === 'string' ? [nameOf('config')] : []),
      ...(spec.once ? [nameOf('once')] : []),
      ...(spec.cron === undefined ? [] : [nameOf('cron')]),
    ]
    if (provided.length > 0) {
      throw usageError(
        `${name} is a static site and runs no code, so it cannot use ${provided.join(', ')}. Remove these options and set any values when you build the site`,
      )
    }
  }
  if (packed.runs === 'detected' && typeof spec.config === 'string') {
    const section = manifest.container ? 'container' : 'exec'
    throw new SpecError(
      'config',
      `${nameOf('config')} has no effect on ${name}, which has no "${section}" in manifest.json. Set environment variables with ${nameOf('env')} NAME=value or ${nameOf('secrets')} NAME=secret, or add "${section}" with "env": { "NAME": "{config:NAME}" }`,
    )
  }
  if (!spec.hosts) return
  const unroutable = (reason: string): Error =>
    new SpecError('hosts', `${nameOf('hosts')} cannot route to ${name}, because ${reason}`)
  const isNewJob = spec.once === true || spec.cron !== undefined
  if (isNewJob || (spec.job && session && (await currentDeployment(session, service))?.job)) {
    throw unroutable(
      `it is a job. Deploy it without ${nameOf('hosts')}${isNewJob ? '' : ', or as a service with --no-job'}`,
    )
  }
  if (manifest.container && !manifest.ports) {
    throw unroutable(`it has no port. Use ${nameOf('port')} with the port that the program listens on`)
  }
  if (manifest.exec && !manifest.ports) {
    throw unroutable(
      `it has no port. Add "ports": { "http": 0 }, "permissions": { "net": true } and "web": {} to manifest.json`,
    )
  }
}

/** @throws {CliError} P2P_CLI_USAGE if a setting is given that applies only to an image */
export function refuseContainerFlags(
  spec: Pick<ServiceSettings, 'port' | 'pull' | 'platform'>,
  reason: string,
  nameOf: NameOf = asFlag,
): void {
  const provided = (['port', 'pull', 'platform'] as const).find((flag) => spec[flag] !== undefined)
  if (provided !== undefined)
    throw new SpecError(provided, `${nameOf(provided)} has no effect, because ${reason}. Remove it`)
}

function namesSet(entries: Readonly<Record<string, string | null>> = {}): string[] {
  return Object.keys(entries).filter((name) => entries[name] !== null)
}

function flagSecrets({ secret = [] }: DeployFlags): string[] {
  return secret.map((pair) => pair.replace(/=.*/s, ''))
}

export async function currentDeployment(session: Session, service: string) {
  return (await findDeployment(session, service))?.deployment
}
