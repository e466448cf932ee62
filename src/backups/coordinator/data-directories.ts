import { z } from 'zod'
import { DeployError } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import type { DataKind } from '../plan/backup-advice.ts'
import { LOG_SUFFIX } from './log-periods.ts'
import type { BackupFormat } from '../contract/service-backups.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { BackupRecord } from './backup-records.ts'
import type { DatabaseEngine } from '../../databases/engines/engine.ts'
import { engineOf, holdsDatabase } from '../../databases/engines/recognition.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { completeNodes } from '../../buckets/contract/layout.ts'

interface AccountNeeds {
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  secretValue(name: string): string | undefined
}

/** Whether there is anything to lose, as far as the nodes' reports and the backups tell. */
export function holdsData(directory: DataDirectory | undefined, record: BackupRecord | undefined): boolean {
  return record?.backups[0] !== undefined || (directory?.hasData === true && !record?.isEmpty)
}

/** Whether a service of a project has a volume in the directory. A container's private volumes are in its own directory. */
export function holdsVolumes(
  { name, deployment }: Pick<DataDirectory, 'name' | 'deployment'>,
  artifacts: Pick<OrchestratorArtifacts, 'get'>,
): boolean {
  const { project, service, artifact, volumes = {} } = deployment
  const mounted = Object.values(artifacts.get(artifact)?.manifest.container?.volumes ?? {})
  const directories = [...Object.keys(volumes), ...mounted].map((volume) => volumes[volume]?.directory ?? service)
  return project !== undefined && directories.includes(name)
}

/** Whether a directory is that of a service with `data: ephemeral`. The key says nothing about the project's volumes. */
export function isEphemeral(
  { name, deployment }: Pick<DataDirectory, 'name' | 'deployment'>,
  artifacts: Pick<OrchestratorArtifacts, 'get'>,
): boolean {
  const hasVolume = Object.values(deployment.volumes ?? {}).some(({ directory }) => directory === name)
  return name === deployment.service && !hasVolume && artifacts.get(deployment.artifact)?.manifest.data === 'ephemeral'
}

/** Says what a directory holds, and so which backups suit it. */
export function dataKindOf(
  directory: Pick<DataDirectory, 'name' | 'services' | 'deployment'>,
  artifacts: Pick<OrchestratorArtifacts, 'get'>,
): DataKind {
  const { name, deployment } = directory
  if (deployment.bucket) return { kind: 'bucket' }

  const database = engineIn(directory, artifacts)
  if (database) return { kind: 'database', hasLog: database.log !== undefined && isServiceName(name + LOG_SUFFIX) }

  const isMounted = Object.values(deployment.volumes ?? {}).some((volume) => volume.directory === name)
  return { kind: isMounted || holdsVolumes(directory, artifacts) ? 'volume' : 'files' }
}

/** Returns the database whose files are in the directory. A database's other directories have ordinary files. */
export function engineIn(
  directory: Pick<DataDirectory, 'name' | 'services' | 'deployment'>,
  artifacts: Pick<OrchestratorArtifacts, 'get'>,
): DatabaseEngine | undefined {
  const { name, deployment } = directory
  const service = artifacts.get(deployment.artifact)
  const isHere = service && holdsDatabase(name, service, { ...deployment, name: deployment.service })
  return isHere ? engineOfSoleUser(directory, artifacts) : undefined
}

/** Returns the database that the directory's only user runs. A dump would leave out what other services keep in a shared directory. */
export function engineOfSoleUser(
  directory: Pick<DataDirectory, 'services' | 'deployment'>,
  artifacts: Pick<OrchestratorArtifacts, 'get'>,
): DatabaseEngine | undefined {
  const service = artifacts.get(directory.deployment.artifact)
  return service && directory.services.length === 1 && !directory.deployment.job ? engineOf(service) : undefined
}

/** A stopped database cannot be dumped, but its files are consistent. */
export function formatOf(
  directory: DataDirectory | undefined,
  { settings, method }: Pick<BackupRecord, 'settings' | 'method'>,
  artifacts: Pick<OrchestratorArtifacts, 'get'>,
): BackupFormat {
  if (directory?.deployment.bucket) return 'objects'
  if (settings?.dump !== undefined) return 'dump'
  if (!directory || settings?.files || settings?.live || method?.kind === 'files') return 'files'
  const { isStopped, count } = directory.deployment
  const database = isStopped || count === 0 ? undefined : engineIn(directory, artifacts)
  const isLogical = method ? method.kind === 'logical' : settings?.logical
  return database?.physical && !isLogical ? database.physical.format : (database?.name ?? 'files')
}

/** Lists the variables with a database's accounts whose values differ between two services. */
export function differingAccounts(source: DataDirectory, target: DataDirectory, needs: AccountNeeds): string[] {
  const { variables } = engineIn(target, needs.artifacts)?.dumps.accounts ?? {}
  const own = variablesOf(source, needs)
  const other = variablesOf(target, needs)
  return Object.keys({ ...own, ...other }).filter((name) => variables?.test(name) && own[name] !== other[name])
}

/** A variable that ends in _FILE stands for the one without, and has its file's content if the manifest defines that. */
function variablesOf({ deployment }: DataDirectory, needs: AccountNeeds): Record<string, string> {
  const { env, exec, container } = needs.artifacts.get(deployment.artifact)?.manifest ?? {}
  const { files = {}, env: ofProgram } = container ?? exec ?? {}
  const secret = (name: string): string => needs.secretValue(deployment.secrets[name] ?? name) ?? ''
  const expand = (text: string): string => text.replace(/\{secret:([\w.-]+)\}/g, (_, name: string) => secret(name))
  const contentOf = (path: string): string => {
    const [, name = container?.fileMounts?.[path] ?? ''] = /^(?:\/run\/secrets\/|\{file:)([\w.-]+)\}?$/.exec(path) ?? []
    return expand(files[name] ?? path).replace(/\n+$/, '')
  }
  const variables = {
    ...(container?.envSecret !== undefined && variablesIn(secret(container.envSecret))),
    ...Object.fromEntries(Object.entries({ ...ofProgram, ...env }).map(([name, text]) => [name, expand(text)])),
    ...deployment.env,
    ...Object.fromEntries(Object.keys(deployment.secrets).map((name) => [name, secret(name)])),
  }
  const resolved = Object.entries(variables).map(([name, value]) =>
    name.endsWith('_FILE') ? ([name.replace(/_FILE$/, ''), contentOf(value)] as const) : ([name, value] as const),
  )
  return Object.fromEntries(resolved)
}

/** The service reports a secret that is not valid when it starts. */
function variablesIn(json: string): Record<string, string> {
  return z.record(z.string(), z.string()).safeParse(tryParseJson(json)).data ?? {}
}

export function refusal(name: string, message: string): DeployError {
  return new DeployError('P2P_DEPLOY_REFUSED', message, { service: name })
}

export function noBackups(name: string): DeployError {
  return refusal(name, `${name} has no backup yet. Make one with: p2p backups run ${name}`)
}

/** Lists the nodes with which a directory's data would be lost. Data with a standby or another copy depends on none, so any may store its backups. */
export function soleHolders({ nodes, plan }: DataDirectory): DataDirectory['nodes'] {
  if (plan.bucketLayout) {
    const complete = completeNodes(plan.bucketLayout)
    return complete.length > 1 ? [] : complete
  }
  return plan.replication?.standbys.some(({ state }) => state === 'following') ? [] : nodes
}

/** Whether each of several nodes has data of its own, unlike the copies of a bucket. */
export function hasSeparateData({ nodes, plan }: DataDirectory): boolean {
  return nodes.length > 1 && !plan.bucketLayout
}

/** A database's log, roles and restores assume one server, so only other data can be backed up node by node. */
export function isSplitDatabase(directory: DataDirectory, artifacts: Pick<OrchestratorArtifacts, 'get'>): boolean {
  return hasSeparateData(directory) && engineIn(directory, artifacts) !== undefined
}

/** Lists the nodes that have a directory of this name in use, even if it is still empty. Volumes are on one node only. */
export function nodesWithDirectory({ nodes, plan, deployment }: DataDirectory): DataDirectory['nodes'] {
  if (deployment.volumes ?? deployment.database ?? deployment.bucket) return nodes
  return [...new Set([...nodes, ...plan.nodes.map(({ nodeId }) => nodeId)])]
}
