import { ownValue } from '../../../base/json/own-value.ts'
import { parseUse } from '../../../base/services/uses.ts'
import type { Manifest } from '../../../service/index.ts'
import type { Deployment } from '../../contract/deployment.ts'
import type { ProjectRequest } from '../../contract/project.ts'
import type { DirectoryRecord } from '../../plan/volume-directories.ts'
import { dataDirectories } from '../data-directories.ts'
import { type EmptyStart, onceOnly } from '../volume-checks.ts'
import type { DeploymentPreviewNeeds } from '../deployment-preview.ts'
import type { ProjectStore } from './project-store.ts'

/* Finds the new, empty data that a deploy would put in the place of a project's earlier data, as after a rename. */

/** Describes a kind of database. */
type ServerOf = (kind: NonNullable<Deployment['database']>['kind']) => { holds: Data['kind']; url: { scheme: string } }

export interface DataNeeds extends Pick<DeploymentPreviewNeeds, 'state' | 'artifacts'> {
  records: ProjectStore
  hasBackups: (directory: string) => boolean
  serverOf: ServerOf
  /** Also true if the database does not respond. */
  isEmptyDatabase: (service: string) => Promise<boolean>
}

/** A volume, or what a service keeps in its own data directory. */
interface Data {
  /** `the volume NAME` or `the data of SERVICE` */
  title: string
  name: string
  directory: string
  /** Only for a volume. */
  folder?: string
  /** `undeclared` is the directory of a program whose manifest does not show whether it uses one. */
  kind: 'files' | 'undeclared' | 'tables' | 'keys' | 'objects'
}

const COPY_TOOLS: Partial<Record<Data['kind'], string>> = { files: 'p2p data import', objects: 'an S3 client' }

/** A service's access to data: its own, a volume's or a database's. */
interface Access extends Data {
  user: string
  /** The variables and mount paths through which the service finds it. */
  slots: string[]
}

/**
 * @param listed the services of the request, as they would be after the deploy
 * @returns also the titles of the unused data that has a successor once the deploy succeeds. It holds up no later deploy
 */
export async function findEmptyStarts(
  needs: DataNeeds,
  { project, rollback }: ProjectRequest,
  listed: readonly Deployment[],
): Promise<{ starts: EmptyStart[]; replacedData: string[] }> {
  const { state, records, artifacts, serverOf } = needs
  const manifestOf = ({ artifact }: Deployment): Manifest => artifacts.get(artifact)?.manifest ?? {}
  const isListed = (name: string): boolean => listed.some(({ service }) => service === name)
  const isNewName = (name: string): boolean => !state.plan(name) && state.formerProjectOf(name) !== project
  const all = state.deployments()
  const running = all.filter((each) => each.project === project || isListed(each.service))
  const revisions = records.revisions(project)
  const [next = [], now = [], ...past] = [listed, running, ...revisions.map((each) => each.deployments)].map((group) =>
    group.flatMap((each) => accessesOf(serverOf, each, manifestOf(each), [...group, ...all])),
  )
  const history = [...now, ...past.flat()]
  const directories = state.directories().filter((record) => record.project === project)
  const inUse = dataDirectories(state.plans())
  const exists = ({ name, directory, folder }: Data): boolean => {
    const record = directories.find((each) => each.directory === directory)
    if (!record && needs.hasBackups(directory) && !inUse.has(directory)) return true
    if (folder === undefined)
      return (
        inUse.get(name)?.hasData ?? Boolean(state.formerProjectOf(name) ? record?.place : state.dataLeftOn(name)[0])
      )
    // A container's private volume keeps its folder when it becomes a volume of the project.
    const owner = all.find(({ service }) => service === directory)
    const mounted = Object.values((owner && manifestOf(owner).container?.volumes) ?? {})
    return [...Object.values(record?.volumes ?? {}), ...(record?.unnamed ?? []), ...mounted].includes(folder)
  }
  // The records also know what is older than the revisions.
  const recorded = directories.flatMap(({ directory, volumes, database, bucket }) =>
    Object.keys(volumes).length === 0 || database
      ? ownData(serverOf, { service: directory, database, bucket })
      : Object.entries(volumes).map(([name, folder]) => volumeData({ name, directory, folder })),
  )
  const known = [...Map.groupBy([...history, ...recorded], ({ title }) => title).values()].flatMap(([one]) => one ?? [])
  const earlier = known.filter(exists)
  const settled = revisions.find((each) => each.state === 'succeeded')?.replacedData ?? []
  const replaced = new Set(settled)
  const starts = listed.flatMap((each) => {
    const before = [running, ...revisions.filter((one) => one.state === 'succeeded').map((one) => one.deployments)]
    const manifests = before.flat().flatMap((old) => (old.service === each.service ? [manifestOf(old)] : []))
    return exists(ownData(serverOf, each)) ? changedDatabase(serverOf, each, manifestOf(each), manifests) : []
  })
  for (const access of next) {
    const { user, title, kind } = access
    const own = (accesses: Access[], data: Data): Access | undefined =>
      accesses.find((each) => each.user === user && each.title === data.title)
    const isRepointed = (old: Data): boolean => access.slots.some((slot) => own(now, old)?.slots.includes(slot))
    const isUnused = (old: Data): boolean => !next.some((each) => each.title === old.title)
    const isPredecessor = (old: Data): boolean => {
      if (own(next, old)?.slots.some((slot) => access.slots.includes(slot))) return false
      if (isRepointed(old)) return true
      const isAlike = old.kind === kind || (old.kind === 'undeclared' && kind === 'files')
      if (own(now, access) ?? own(next, old)) return false
      if (own(now, old)) return isAlike
      if (!isUnused(old) || settled.includes(old.title)) return false
      const users = history.flatMap((each) => (each.title === old.title ? each.user : []))
      // A record does not say whether its service had declared the directory, or had only written to its home.
      const mayBeHome = kind === 'undeclared' && old.kind === 'files' && old.folder === undefined
      if (users.length === 0 && mayBeHome) return isNewName(user)
      if (users.includes(user) || users.length === 0) return isAlike
      // A database may also take the place of a container that ran without the key `database`.
      const mayBeAlike =
        old.kind === 'files' &&
        kind !== 'undeclared' &&
        running.some((each) => users.includes(each.service) && manifestOf(each).container)
      return !state.plan(user) && !users.every(isListed) && (isAlike || mayBeAlike)
    }
    const found = earlier.filter((old) => old.title !== title && isPredecessor(old))
    const wasOwn = (old: Data): boolean => own(history, old) !== undefined
    const isSameForm = (old: Data): boolean => (old.folder === undefined) === (access.folder === undefined)
    const old = found.find(isRepointed) ?? found.find(wasOwn) ?? found.find(isSameForm) ?? found[0]
    if (!old) continue
    const isReturn = rollback !== undefined || settled.includes(title)
    // One deploy may add the successor, and the next switch to it. Only a database can say whether it was filled in between.
    const isUnfilled = async (): Promise<boolean> =>
      kind === 'tables' || kind === 'keys'
        ? state.plan(access.name) !== undefined && (await needs.isEmptyDatabase(access.name))
        : own(now, access) !== undefined && isUnused(old)
    const isEmpty = !exists(access) || (!isReturn && (await isUnfilled()))
    // The user's consent does not cover another service's data that the refusal has not named.
    const isGivenUp = (each: Data): boolean => isEmpty && (each === old || wasOwn(each))
    for (const each of found) if (isGivenUp(each) || isReturn || own(now, each)) replaced.add(each.title)
    if (!isEmpty || starts.some(({ consent }) => consent === access.name)) continue
    const isCompose = listed.some((each) => manifestOf(each).container?.compose)
    starts.push({
      service: user,
      consent: access.name,
      cause: `${title} ${exists(access) ? 'may still be' : 'is new and'} empty, and would take the place of ${old.title}`,
      remedy: `To keep that data, ${carryOver(access, old, { project, isCompose, isListed: isListed(old.name) })}`,
    })
  }
  // Kept paths are not in the file, so a renamed service does not ask for their volumes, and has no access to compare.
  const successors = listed.filter(
    (each) =>
      !rollback && !state.plan(each.service) && !(each.database ?? each.bucket) && !keptVolumesOf(each).some(exists),
  )
  const deployed = [...running, ...revisions.flatMap((each) => each.deployments)]
  for (const former of keepersOf(deployed, directories).filter(({ service }) => !isListed(service))) {
    const isLeft = (old: Data): boolean => !replaced.has(old.title) && !next.some(({ title }) => title === old.title)
    const left = keptVolumesOf(former).filter((old) => exists(old) && isLeft(old))
    if (left.length === 0) continue

    const isRemembered = deployed.some(({ service }) => service === former.service)
    for (const successor of successors) {
      const { service } = successor
      if (!successor.job !== !former.job || (!isRemembered && !isNewName(service))) continue
      for (const { title } of left) replaced.add(title)
      if (starts.some(({ consent }) => consent === service)) continue

      const paths = former.keep?.map(({ path }) => path).join(', ')
      const places = left.map(({ title }) => title).join(' and ')
      const context = { project, isCompose: Boolean(manifestOf(successor).container?.compose), isListed: false }
      starts.push({
        service,
        consent: service,
        cause: `${service} is new, and would start without ${paths}, which ${former.service} keeps in ${places}`,
        remedy: `To keep that data, ${carryOver(ownData(serverOf, successor), ownData(serverOf, former), context)}`,
      })
    }
  }

  const unused = earlier.flatMap(({ title }) => (next.some((each) => each.title === title) ? [] : title))
  return { starts, replacedData: unused.filter((title) => replaced.has(title)) }
}

function carryOver(
  next: Data,
  old: Data,
  { project, isCompose, isListed }: { project: string; isCompose: boolean; isListed: boolean },
): string {
  if (next.folder !== undefined && old.folder !== undefined)
    return isCompose ? `give the volume "name: ${old.name}"` : `write the volume as "${next.name}=${old.name}"`
  const isOtherKind = old.kind !== next.kind && ![old.kind, next.kind].includes('undeclared')
  if ((next.folder ?? old.folder) !== undefined || isListed || isOtherKind)
    return `go on using it until you have copied it with ${COPY_TOOLS[next.kind] ?? 'p2p db import'}`
  const key = isCompose ? `x-p2p-old-key: ${old.name.slice(project.length + 1)}` : `name: ${old.name}`
  return `give ${next.name} the key "${key}"`
}

/** A database also starts empty within its directory if its kind, form or name changes. @param before newest first */
function changedDatabase(
  serverOf: ServerOf,
  next: Deployment,
  manifest: Manifest,
  before: readonly Manifest[],
): EmptyStart[] {
  const textOf = ({ managedDatabase: database, container }: Manifest): string | undefined =>
    database &&
    `the ${serverOf(database.kind).url.scheme} database ${database.name} of ${container ? 'a container' : 'the installed server'}`
  const [wanted, ...known] = [manifest, ...before].map(textOf)
  if (!wanted || !known[0] || known.includes(wanted)) return []
  const cause = `${wanted} is new and empty, and would take the place of ${known[0]}`
  return [{ service: next.service, consent: onceOnly(next), cause, remedy: 'To keep that data, undo the change' }]
}

function ownData(
  serverOf: ServerOf,
  { service, database, bucket }: Pick<Deployment, 'service' | 'database' | 'bucket'>,
  isDeclared = true,
): Data {
  const kind = database ? serverOf(database.kind).holds : isDeclared ? 'files' : 'undeclared'
  return { title: `the data of ${service}`, name: service, directory: service, kind: bucket ? 'objects' : kind }
}

function volumeData(volume: Required<Pick<Data, 'name' | 'directory' | 'folder'>>): Data {
  return { ...volume, title: `the volume ${volume.name}`, kind: 'files' }
}

type Keeper = Pick<Deployment, 'service' | 'keep' | 'volumes' | 'job'>

/** Returns the last known kept paths of each service. A removed project has only its records. @param deployed newest first */
function keepersOf(deployed: readonly Deployment[], records: readonly DirectoryRecord[]): Keeper[] {
  const recorded = records.flatMap(({ directory, volumes: folders, kept = {} }) => {
    const volumes = Object.entries(folders).map(([name, folder]) => [name, { name, directory, folder }] as const)
    return Object.entries(kept).map(([service, keep]) => ({ service, keep, volumes: Object.fromEntries(volumes) }))
  })
  const byService = Map.groupBy<string, Keeper>([...deployed, ...recorded], ({ service }) => service)
  return [...byService.values()].flatMap(([newest]) => newest ?? [])
}

function keptVolumesOf({ keep = [], volumes = {} }: Keeper): Data[] {
  return Object.entries(volumes).flatMap(([local, volume]) =>
    keep.some((kept) => kept.volume === local) ? volumeData(volume) : [],
  )
}

function accessesOf(
  serverOf: ServerOf,
  deployment: Deployment,
  manifest: Manifest,
  others: readonly Deployment[],
): Access[] {
  const { service: user, volumes = {}, uses = {}, job } = deployment
  const { exec, container } = manifest
  const variables = Object.entries({ ...(container ?? exec)?.env, ...manifest.env, ...deployment.env })
  const mounts = Object.entries((container ?? exec)?.volumes ?? {})
  const naming = (...placeholders: string[]): string[] =>
    variables.flatMap(([variable, text]) => (placeholders.some((each) => text.includes(each)) ? variable : []))
  const accesses = Object.entries(volumes).map(([local, volume]): Access => {
    const paths = mounts.flatMap(([path, name]) => (name === local ? path : []))
    return { ...volumeData(volume), user, slots: [...naming(`{volume:${local}}`), ...paths] }
  })
  const privatePaths = mounts.flatMap(([path, name]) => (ownValue(volumes, name) ? [] : path))
  if (manifest.data !== 'ephemeral' && !job && (!container || privatePaths.length > 0)) {
    const isDeclared = container !== undefined || JSON.stringify([exec, variables]).includes('{data}')
    accesses.push({ ...ownData(serverOf, deployment, isDeclared), user, slots: [...naming('{data}'), ...privatePaths] })
  }
  for (const [local, target] of Object.entries(uses)) {
    const used = others.find(({ service }) => service === parseUse(target).service)
    if (used?.bucket) accesses.push({ ...ownData(serverOf, used), user, slots: naming(`{secret:${local}.password`) })
    if (!used?.database) continue
    const [volume] = used.database.form === 'container' ? Object.values(used.volumes ?? {}) : []
    const slots = naming(`{uses:${local}}`, `{uses:${local}.`)
    accesses.push({ ...(volume ? volumeData(volume) : ownData(serverOf, used)), user, slots })
  }
  return accesses
}
