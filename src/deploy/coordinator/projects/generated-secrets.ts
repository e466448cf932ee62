import { toHex } from '../../../base/binary/bytes.ts'
import { DATABASE_SECRETS } from '../../../base/services/databases.ts'
import type { Random } from '../../../base/random.ts'
import type { DeployPlan } from '../../contract/deployment.ts'
import type { ProjectRequest, RequestedService } from '../../contract/project.ts'
import { deploymentOf } from '../../plan/index.ts'
import { type SecretStore, secretProblem } from '../../secrets/secret-store.ts'
import { databaseOfData, hasData } from '../data-directories.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectStore } from './project-store.ts'
import { BUCKET_SECRETS, requestsBucket } from '../../../base/services/buckets.ts'

export type GeneratedSecret = NonNullable<RequestedService['generatedSecrets']>[number]

interface GenerationNeeds {
  state: Pick<DesiredState, 'plan' | 'plans' | 'deployments' | 'directories'>
  secrets: Pick<SecretStore, 'version' | 'isLost'>
}

/** Hexadecimal digits need no escaping anywhere. */
export function randomSecret(random: Random, length: number): string {
  return toHex(random.bytes(Math.ceil(length / 2))).slice(0, length)
}

/** Returns the secrets that a deploy has to generate. Services that name the same secret share it. */
export function missingSecrets({ secrets }: GenerationNeeds, services: readonly RequestedService[]): GeneratedSecret[] {
  const wanted = services.flatMap(({ generatedSecrets = [] }) => generatedSecrets)
  return wanted.filter(
    ({ name }, index) =>
      secrets.version(name) === undefined && wanted.findIndex((other) => other.name === name) === index,
  )
}

/**
 * A file names a database's generated secrets after its key, but they belong to its data. Returns the request with the names that each database
 * already has, and with names of its own for a new database that has taken another's key. Buckets count as databases.
 */
export function withDatabaseSecrets(
  { state, records }: GenerationNeeds & { records: ProjectStore },
  request: ProjectRequest,
): ProjectRequest {
  const { project, services } = request
  const databases = [
    ...state.deployments(),
    ...state.directories().map((record) => ({ ...record, service: record.directory })),
    ...records.revisions(project).flatMap(({ deployments }) => deployments),
  ].filter((each) => each.project === project && (each.database ?? each.bucket) && each.secrets)
  const names = new Map<string, string>()
  for (const { service, request: own, generatedSecrets = [] } of services)
    for (const role of [...Object.values(DATABASE_SECRETS), ...Object.values(BUCKET_SECRETS)]) {
      const name = own.secrets?.[role]
      if (!name || !generatedSecrets.some((each) => each.name === name)) continue
      const suffix = name.slice(name.lastIndexOf('.'))
      const held = databases.find((each) => each.service === service)?.secrets?.[role]
      if (held?.startsWith(`${project}/`) && held.endsWith(suffix)) names.set(name, held)
      else if (databases.some((each) => each.service !== service && each.secrets?.[role] === name))
        names.set(name, `${project}/${service}${suffix}`)
    }
  const renamed = <Holder extends { secrets?: Readonly<Record<string, string | null>> }>(holder: Holder): Holder => {
    const entries = Object.entries(holder.secrets ?? {}).map(([local, name]) => [local, names.get(name ?? '') ?? name])
    return holder.secrets ? { ...holder, secrets: Object.fromEntries(entries) } : holder
  }
  return {
    ...request,
    services: services.map((each) => ({
      ...each,
      request: renamed(each.request),
      build: each.build && renamed(each.build),
      generatedSecrets: each.generatedSecrets?.map((one) => ({ ...one, name: names.get(one.name) ?? one.name })),
    })),
  }
}

/**
 * Returns the version of a database's login that a service gets, or undefined for any other secret. After an interrupted rotation, the database
 * may not know the latest one, and would revoke the previous one on receiving it, while apps still use that.
 */
export function loginVersion(
  state: Pick<DesiredState, 'plan' | 'index'>,
  service: string,
  name: string,
): number | undefined {
  const { databases } = state.index()
  const server = databases.find(({ secrets }) =>
    [secrets[DATABASE_SECRETS.user], secrets[DATABASE_SECRETS.password]].includes(name),
  )
  if (!server) return undefined

  const plan = state.plan(service)
  const holders = plan ? [server, deploymentOf(plan)] : [server]
  return Math.max(...holders.map(({ secretVersions }) => secretVersions?.[name] ?? 0))
}

/** Data may be locked or encrypted with a secret, so a new value never takes the place of one that is gone. */
export function generationRefusals(
  needs: GenerationNeeds,
  { project, preview }: ProjectRequest,
  wanted: RequestedService,
): DeployPlan['refusals'] {
  const { state, secrets } = needs
  const { service, request } = wanted
  const history = { plan: state.plan(service), directories: state.directories() }
  const isDatabase = request.secrets?.[DATABASE_SECRETS.admin] !== undefined
  const mayNeedIt = isDatabase
    ? hasData(service, history)
    : history.directories.some((each) => each.project === project && each.place) ||
      state.plans().some((plan) => plan.data?.length && deploymentOf(plan).project === project)
  const problemOf = ({ name }: GeneratedSecret): string | undefined => {
    if (!name.startsWith(`${project}/`)) return `the name of the generated secret ${name} must start with ${project}/`
    // A bucket's objects do not depend on its secrets.
    if (!mayNeedIt || requestsBucket(wanted)) return secretProblem(name, '')
    // An earlier preview of the same name may have had it.
    if (secrets.isLost(name) && !preview)
      return `the secret ${name} was deleted, and the existing data may depend on it. Set it again with p2p secrets set ${name}, or delete the data with p2p data`
    // Redis keeps no accounts with its data, and has no secret for its user.
    const hasAccounts = request.secrets?.[DATABASE_SECRETS.user] !== undefined
    if (!hasAccounts || request.secrets?.[DATABASE_SECRETS.admin] !== name) return secretProblem(name, '')
    return databaseOfData(service, history)
      ? `it has data, but the secret ${name} does not exist. Set it to the admin's password with p2p secrets set ${name}`
      : 'it has data, whose password is unknown. Name that under "secrets", as POSTGRES_PASSWORD or MYSQL_ROOT_PASSWORD. See "Convert an existing database" in docs/guides/databases.md'
  }
  return missingSecrets(needs, [wanted]).flatMap((secret) => {
    const message = problemOf(secret)
    return message === undefined
      ? []
      : { code: 'P2P_DEPLOY_REFUSED', message, key: isDatabase ? 'database' : 'secrets' }
  })
}
