/* Who may receive what, as docs/reference/sdk.md says it. It imports nothing from the product. */

export interface ModelProject {
  name: string
  /** The name in its p2p.yaml. */
  family: string
  environment: 'production' | 'staging' | 'qa' | 'preview'
  /** Each service's name in the cluster, by its key. */
  services: Record<string, string>
  hasHadMember: boolean
  grants: string[]
}

export interface ModelService {
  name: string
  node: string
  /** Undefined for a service outside projects. */
  project?: ModelProject
}

const environmentOf = ({ project }: ModelService): string => project?.environment ?? 'production'

/** Returns the name of the service that `written` stands for. */
export function resolve(from: ModelService, written: string, all: readonly ModelService[]): string {
  const own = from.project?.services ?? {}
  if (Object.values(own).includes(written)) return written
  return own[written] ?? counterpartOf(from, written, all)?.name ?? written
}

/** In an environment, the name of a production's service means the service with its key in the environment of the same name. */
function counterpartOf(from: ModelService, written: string, all: readonly ModelService[]): ModelService | undefined {
  const named = all.find(({ name }) => name === written)
  if (!named?.project || environmentOf(named) !== 'production') return undefined
  if (['production', 'preview'].includes(environmentOf(from)) || hasAll(from) || isGranted(from, named))
    return undefined

  const { family, services } = named.project
  const key = Object.keys(services).find((each) => services[each] === written) ?? ''
  const counterpart = all.find(
    (other) =>
      other.project?.family === family &&
      environmentOf(other) === environmentOf(from) &&
      other.project.services[key] === other.name,
  )
  const isOpen = !isConfined(from) || from.project?.grants.includes(counterpart?.project?.name ?? '')
  return counterpart && (areSiblings(from, counterpart) || isOpen) ? counterpart : undefined
}

function areSiblings(a: ModelService, b: ModelService): boolean {
  return a === b || (a.project !== undefined && a.project === b.project)
}

function isGranted({ project }: ModelService, to: ModelService): boolean {
  return project?.grants.some((name) => name === to.name || name === to.project?.name) ?? false
}

export function isConfined({ project }: ModelService): boolean {
  if (project?.environment === 'preview') return true
  return project !== undefined && project.hasHadMember && !project.grants.includes('*')
}

function hasAll({ project }: ModelService): boolean {
  return project === undefined || project.grants.includes('*')
}

function reaches(from: ModelService, to: ModelService): boolean {
  if (areSiblings(from, to) || hasAll(from) || isGranted(from, to)) return true
  return !isConfined(from) && environmentOf(from) === environmentOf(to)
}

/** `open` is public, `inner` is not, and `listed` is public with `callers: ['a']`. */
export function receivesCall(from: ModelService, to: ModelService, method: string): boolean {
  const name = `${to.name}/${method}`
  const isNamed = from.project?.grants.includes(name) ?? false
  if (!reaches(from, to) && !isNamed) return false
  if (method === 'listed') return from === to || (to.project?.services.a ?? 'a') === from.name
  if (method === 'open' || areSiblings(from, to)) return true

  return to.project ? to.project.grants.includes(name) : from.node === to.node && (!from.project || isNamed)
}

export function readsLogs(from: ModelService): boolean {
  return hasAll(from)
}

export function receivesEvent(from: ModelService, to: ModelService): boolean {
  if (areSiblings(from, to)) return true
  if (environmentOf(from) !== environmentOf(to) || environmentOf(from) === 'preview') return false
  if (isGranted(to, from)) return true

  if (!to.project) return hasAll(from) || isGranted(from, to)
  return hasAll(to) && (!isConfined(from) || isGranted(from, to))
}
