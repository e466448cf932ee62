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

export function resolve(from: ModelService, written: string): string {
  const own = from.project?.services ?? {}
  return Object.values(own).includes(written) ? written : (own[written] ?? written)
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

function reaches(from: ModelService, to: ModelService): boolean {
  return areSiblings(from, to) || !isConfined(from) || isGranted(from, to)
}

/** `open` is public, `inner` is not, and `listed` is public with `callers: ['a']`. */
export function receivesCall(from: ModelService, to: ModelService, method: string): boolean {
  if (!reaches(from, to)) return false
  if (method === 'inner') return areSiblings(from, to) || from.node === to.node
  if (method === 'listed') return from === to || resolve(to, 'a') === from.name
  return true
}

export function receivesEvent(from: ModelService, to: ModelService): boolean {
  if (areSiblings(from, to)) return true

  const [own, other] = [from, to].map(({ project }) => project?.environment ?? 'production')
  if (own !== other || own === 'preview') return false
  return isGranted(to, from) || (reaches(from, to) && reaches(to, from))
}
