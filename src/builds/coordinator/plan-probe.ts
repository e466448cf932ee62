import { hash } from 'node:crypto'
import { servedFolders } from '../../base/services/served-paths.ts'
import { parseUse } from '../../base/services/uses.ts'
import type { DeployRequest } from '../../deploy/contract/deployment.ts'
import { type Manifest, scratchOf } from '../../service/index.ts'
import type { AppAnswers, AppEntry, ProbeRequest, StoredAnswers } from '../contract/probe.ts'
import { secretNamesOf, STAND_IN_HOST } from './build-variables.ts'

/** Part of most stand-ins for secrets. An answer that contains it says nothing about the real value. */
export const STAND_IN = 'p2p-stand-in'

/** Settings parse some values as they load, so a stand-in has the form that its name suggests. */
const SECRET_STAND_INS: readonly [name: RegExp, value: string][] = [
  [/SENTRY/, ''],
  [/DEBUG/, '0'],
  [/(^|_)(PORT|ID)$/, '1'],
  [/(REDIS|CACHE|BROKER)\w*_UR[LI]$/, `redis://${STAND_IN}.invalid/0`],
  [/MONGO\w*_UR[LI]$/, `mongodb://${STAND_IN}.invalid/none`],
  [/(DATABASE|DB|POSTGRES)\w*_(UR[LI]|DSN)$/, `postgresql://none:none@${STAND_IN}.invalid/none`],
  [/MAIL_URL$/, `smtp://${STAND_IN}.invalid`],
  [/_(UR[LI]|ORIGINS?)$/, `https://${STAND_IN}.invalid`],
]
/** These are 32 bytes in Base64, which Fernet insists on. */
const KEY_STAND_IN = `${STAND_IN.padEnd(43, '0')}=`

/** The variables whose change is likely to change an app's answers. */
const DECIDING =
  /(^|_)(DATABASE|DB|SQLITE|SQLALCHEMY|MEDIA|UPLOADS?|SECRET_KEY|HOSTS|DEBUG|CONFIG\w*|ENV(IRONMENT)?|SETTINGS|MODE|STAGE|PROD(UCTION)?)(_|$)|_(DIR|FOLDER|PATH)$/

/** What a deploy gives an app, for comparison with its answers. */
export interface ProvidedSettings {
  isContainer: boolean
  /** The names of its volumes, by the path at which each is mounted. */
  mounts: Readonly<Record<string, string>>
  /** The other files and folders that outlast a restart. */
  kept: readonly string[]
  scratch: readonly string[]
  /** The URL paths of `serve`, each with a final slash. */
  served: readonly string[]
  hosts: readonly string[]
  /** The SQL database whose address it gets, and the variable with that address. */
  database?: { service: string; variable: string } | undefined
  /** The variables whose values the probe does not get. */
  secrets: readonly string[]
}

export interface PlannedProbe {
  request: ProbeRequest
  provided: ProvidedSettings
}

interface ProbedService {
  own: Pick<DeployRequest, 'env' | 'secrets' | 'uses' | 'projectVariables'>
  /** That of the source. */
  manifest: Manifest
  hosts: readonly string[]
  /** The entries of `keep` after the deploy. */
  kept?: readonly { path: string }[] | undefined
  holdsTables: (service: string) => boolean
}

/** Plans how a build asks an app for its settings. The app gets no secret, not even those of the build. */
export function planProbe(entry: AppEntry, service: ProbedService): PlannedProbe {
  const { own, manifest, hosts } = service
  const program = manifest.container ?? manifest.exec
  const secrets = secretNamesOf(own).filter((name) => /^\w+$/.test(name))

  const written = new Map(secrets.map((name) => [name, `{secret:${name}}`]))
  for (const [name, value] of Object.entries({ PORT: '{port}', ...program?.env, ...manifest.env, ...own.env }))
    if (value !== null) written.set(name, value)

  const env = Object.fromEntries(Array.from(written, ([name, value]) => [name, withStandIns(value)]))
  const mounts = program?.volumes ?? {}
  return {
    request: { ...entry, env: { ...env, ...entry.env }, mounts: Object.keys(mounts) },
    provided: {
      isContainer: manifest.container !== undefined,
      mounts,
      kept: [...(service.kept ?? []).map(({ path }) => path), ...(manifest.permissions?.write ?? [])],
      scratch: scratchOf(manifest),
      served: servedFolders(manifest.serve).map(({ prefix }) => prefix),
      hosts,
      database: databaseIn(written, service),
      secrets,
    },
  }
}

export function storedAnswers({ request }: PlannedProbe, answers: AppAnswers): StoredAnswers {
  const { env, target } = request
  // Any variable may be the one without which the app did not load.
  const deciding = Object.entries(env).filter(([name]) => 'unknown' in answers || DECIDING.test(name))
  return { answers, inputs: hash('sha256', JSON.stringify([target, deciding.sort()])) }
}

/** Whether the app would probably give the same answers again. */
export function areCurrent(stored: StoredAnswers, probe: PlannedProbe): boolean {
  return stored.inputs === storedAnswers(probe, stored.answers).inputs
}

function withStandIns(value: string): string {
  return value
    .replaceAll(/\{secret:([\w.-]+)(?:\|url|\|key-id)?\}/g, (_match, name: string) => secretStandIn(name))
    .replaceAll(/\{uses:[\w-]+\.host\}/g, STAND_IN_HOST)
    .replaceAll(/\{uses:[\w-]+\}/g, `${STAND_IN_HOST}:1`)
    .replaceAll(/\{(uses:[\w-]+\.port|port(:[\w.-]+)?|instance)\}/g, '1')
    .replaceAll(/\{(config|file):[\w.-]+\}/g, STAND_IN)
    .replaceAll('{brace}', '{')
}

function secretStandIn(name: string): string {
  return SECRET_STAND_INS.find(([pattern]) => pattern.test(name))?.[1] ?? KEY_STAND_IN
}

function databaseIn(env: Map<string, string>, { own, holdsTables }: ProbedService): ProvidedSettings['database'] {
  for (const [variable, value] of env) {
    const use = /\{uses:([\w-]+)(?:\.host)?\}/.exec(value)?.[1]
    const target = use && own.uses?.[use]
    if (typeof target !== 'string') continue

    const { service } = parseUse(target)
    if (holdsTables(service)) return { service, variable }
  }
  return undefined
}
