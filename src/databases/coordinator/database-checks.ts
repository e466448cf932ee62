import { isDeepStrictEqual } from 'node:util'
import { DATABASE_TITLES, databaseTitle, serverLabel } from '../../base/services/databases.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { ArtifactFacts } from '../../bundles/index.ts'
import { engineOf, majorVersionOf, unmountedDataPath } from '../engines/recognition.ts'
import { engineOfKind, serverOf } from '../engines/engines.ts'
import type { PackedService } from '../engines/engine.ts'
import { seriesOf } from '../engines/library.ts'
import type { ServiceDatabase } from '../contract/database-schemas.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import { deploymentOf, type PlanNode, type ServicePlan } from '../../deploy/plan/index.ts'
import { databaseOfData, hasData, type ServiceDataState } from '../../deploy/coordinator/data-directories.ts'

/** Returns what is wrong with a database's bundle, whatever its data. */
export function databaseRefusals({ database, env }: Deployment, service: PackedService | undefined): string[] {
  if (!database || !service) return []
  const stated = service.image?.program?.env[serverOf(database.kind).image.versionVariable ?? ''] ?? ''
  const version = majorVersionOf(service)?.toString() ?? /\d+\.\d+/.exec(stated)?.[0] ?? database.version
  const inImage = { ...database, version }
  const path = unmountedDataPath(service, env)
  return [
    ...(compareVersions(inImage, database) === 0
      ? []
      : [`its image has ${databaseTitle(inImage)}, but "database" says ${database.version}: make them agree`]),
    ...(path === undefined
      ? []
      : [`its image keeps the data in ${path}, which is on no volume: add "volumes: [data:${path}]"`]),
  ]
}

/** A service with data stays on its node whatever the labels, where it would start with another version than the one it asks for. */
export function missingServer(
  { database }: Deployment,
  plan: ServicePlan | undefined,
  nodes: readonly PlanNode[],
  isForced: boolean,
): string[] {
  if (database?.form !== 'program' || !plan || isDeepStrictEqual(database, deploymentOf(plan).database)) return []
  const before = deploymentOf(plan).database
  // Installing an older version would not help.
  if (before?.kind === database.kind && compareVersions(database, before) < 0 && !isForced) return []
  return nodes
    .filter(
      (node) =>
        isOnline(node) &&
        plan.data?.some(({ nodeId }) => nodeId === node.nodeId) &&
        !(serverLabel(database) in node.labels),
    )
    .map(
      ({ nodeId }) =>
        `its data is on ${nodeId}, which has no ${databaseTitle(database)}: install that, and restart the node`,
    )
}

/**
 * Says why a database could not use the service's data, or could not give it back. The major upgrade of a running PostgreSQL has its own check.
 * @param before the bundle that runs
 */
export function dataProblem(
  { service, database: next }: Deployment,
  history: ServiceDataState,
  before: PackedService | undefined,
): string | undefined {
  if (!next || !hasData(service, history)) return undefined
  const known = databaseOfData(service, history)
  const form = known?.form ?? (before && engineOf(before) && (before.manifest.container ? 'container' : 'program'))
  const move = 'To change that, add a database with another name, and copy the data with p2p db import'
  const written = known && `${known.kind}:${known.version}`
  const { sharedWith, isConvertedInPlace } = serverOf(next.kind).format
  if (known && known.kind !== next.kind && known.kind !== sharedWith)
    return `its data is of ${databaseTitle(known)}, and not of ${DATABASE_TITLES[next.kind]}. Keep "${written}". ${move}`
  if (form && form !== next.form)
    return `its data belongs to ${form === 'container' ? 'a container' : 'the installed server'}, so it would start empty. ${move}`
  if (known?.kind !== next.kind) return undefined
  const order = compareVersions(next, known)
  if (order < 0)
    return `its data is of ${databaseTitle(known)}, which version ${next.version} cannot read. Keep "${written}"`
  if (order === 0) return undefined
  if (isConvertedInPlace)
    return `${databaseTitle(next)} converts the data of version ${known.version} in place, and cannot go back. Run p2p backups run ${service} first, and then deploy with --force`
  return history.plan || !engineOfKind(next.kind).upgrade
    ? undefined
    : `its data is of ${databaseTitle(known)}. Deploy "${written}" first, and then change the version`
}

/** Warns if existing data gets an image that may sort text differently. Another major version builds its indexes again anyway. */
export function collationWarnings(
  { service, database }: Deployment,
  history: ServiceDataState,
  before: ArtifactFacts | undefined,
  next: ArtifactFacts | undefined,
): string[] {
  if (!before?.manifest.container || !next?.manifest.container || !hasData(service, history)) return []
  if (!engineOf(next)?.servers.some(({ collations }) => collations) || engineOf(before) !== engineOf(next)) return []
  const major = majorVersionOf(before)
  const nextMajor = majorVersionOf(next)
  if (major && nextMajor && major !== nextMajor) return []
  const [from, to] = [before, next].map(({ manifest, image }) => ({
    content: [manifest.container?.image, image?.layers.map(({ digest }) => digest)].join(),
    // The official image, and any that is built from it, has a version such as 17.5-1.pgdg120+1.
    debian: /pgdg(\d\d)/.exec(image?.program?.env['PG_VERSION'] ?? '')?.[1],
  }))
  if (from?.content === to?.content || (from?.debian && from.debian === to?.debian)) return []
  const change =
    from?.debian && to?.debian
      ? `The image changes from Debian ${from.debian} to Debian ${to.debian}, whose C library`
      : 'The new image may have another C library or ICU, which'
  const repair = database
    ? `run p2p db reindex ${service}`
    : 'run REINDEX DATABASE in each database, and from PostgreSQL 15 on, ALTER DATABASE NAME REFRESH COLLATION VERSION'
  return [
    `${change} can sort text differently. Queries can then miss rows, and unique indexes can accept duplicates. Choose an image with the same operating system release, or ${repair} right after the deploy`,
  ]
}

/** Compares the numbers that decide the format of the data, as far as both versions have them. */
function compareVersions(a: ServiceDatabase, b: ServiceDatabase): number {
  const other = seriesOf(b)
  return (
    seriesOf(a)
      .map((number, index) => Number(number) - Number(other[index] ?? number))
      .find(Boolean) ?? 0
  )
}
