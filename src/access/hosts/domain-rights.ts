/* Decides which new hostnames a member, a limited token, a push or a preview may get. See docs/adr/0068-names.md. */
import { RpcError } from '../../base/errors.ts'
import { defaultHost } from '../../base/net/default-host.ts'
import { ENVIRONMENTS } from '../../deploy/contract/rights.ts'
import type { DomainGrant, Host, GatewayAdmin } from '../../gateway/contract/gateway-admin.ts'
import type { Zones } from '../../gateway/contract/zones.ts'
import { isAddress } from '../../gateway/index.ts'
import { knownProjects, type RightsNeeds } from '../rights/rights.ts'
import type { Permit } from '../rights/permit.ts'

/** The state that says who has a domain. */
export interface DomainNeeds extends RightsNeeds {
  gatewayAdmin?: Pick<GatewayAdmin, 'hosts' | 'domainGrants' | 'defaultDomain'>
  zones?: Pick<Zones, 'connected'>
}

interface DomainFacts {
  /** The hosts of services and projects, but not of previews. */
  hosts: readonly (Pick<Host, 'name' | 'path'> & { project: string | undefined; isOwn: boolean })[]
  grants: readonly Pick<DomainGrant, 'domain' | 'project'>[]
  zones: readonly string[]
  defaultDomain: string | undefined
  projects: readonly string[]
  /** The projects that the caller acts for. */
  own: readonly string[]
}

/** Why a domain is not open to everyone. */
interface Claim {
  isOwn: boolean
  /** Follows "it" in a refusal. It names no other project. */
  text: string
  /** The projects that have the domain. */
  projects?: readonly (string | undefined)[]
}

/**
 * Checks that a limited caller may get a hostname. Existing hosts, and further paths on their names, are left to `requireOwnHost`.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireOwnDomain(
  needs: DomainNeeds,
  permit: Permit,
  hosts: readonly Host[],
  { name, path }: Pick<Host, 'name' | 'path'>,
): void {
  const { limits } = permit
  const isTaken = hosts.some((host) => host.name === name && (host.path === '/' || path !== '/'))
  if (!limits || isAddress(name) || isTaken) return
  const owners = needs.projects?.owners() ?? new Map<string, undefined>()
  const previews = new Set(needs.previews?.list().map(({ runsAs }) => runsAs))
  const [original] = limits.previewsOf
  const ofServices =
    limits.projects.length > 0 ? [] : limits.services.flatMap((service) => owners.get(service) ?? service)
  const own =
    original === undefined ? [...limits.projects, ...ofServices].filter((each) => !previews.has(each)) : [original]
  const facts: DomainFacts = {
    hosts: hosts.flatMap(({ service, ...host }) => {
      const project = host.project ?? owners.get(service ?? '')
      if ((service ?? project) === undefined || previews.has(project ?? '')) return []
      return { ...host, project, isOwn: permit.hasService(service) || own.includes(project ?? '') }
    }),
    grants: needs.gatewayAdmin?.domainGrants.list() ?? [],
    zones: needs.zones?.connected() ?? [],
    defaultDomain: needs.gatewayAdmin?.defaultDomain(),
    projects: knownProjects(needs).filter((each) => !previews.has(each)),
    own,
  }
  const patterns = needs.previews?.settings().find(({ project }) => project === original)?.hosts
  const obstacle = domainObstacle(name, facts, patterns)
  if (obstacle === undefined) return
  if (original !== undefined)
    throw new RpcError(
      'P2P_RPC_ACCESS_DENIED',
      `a preview cannot have ${name}, because it ${obstacle}: give it another name or host`,
    )
  const project = own.length === 1 ? own[0] : 'NAME'
  const fix = `Ask an admin to run: p2p hosts grant ${domainOf(name)} --project ${project}`
  throw permit.denial(`cannot add ${name}, which ${obstacle}. ${fix}`)
}

/** @throws {RpcError} P2P_GATEWAY_HOST_INVALID if a grant would give a project more than this domain */
export function requireGrantable(domain: string): void {
  if (domainOf(domain) !== domain)
    throw new RpcError(
      'P2P_GATEWAY_HOST_INVALID',
      `A project that has the host ${domain} has all of ${domainOf(domain)}. Grant that domain instead`,
    )
}

/**
 * Says why a name is not the caller's. The nearest domain that anyone has decides.
 * @param previewPatterns the hosts that an admin allows, if the name is for a preview. They grant their domain.
 */
function domainObstacle(name: string, facts: DomainFacts, previewPatterns: readonly string[] = []): string | undefined {
  const base = name.replace(/^\*\./, '')
  if (base !== name) {
    const reserved = [...facts.grants.map(({ domain }) => domain), ...facts.zones]
    const covered = reserved.find(
      (domain) => domain.endsWith(`.${base}`) && domainObstacle(domain, facts) !== undefined,
    )
    if (covered !== undefined) return `covers ${covered}`
    const isGranted = facts.grants.some(({ domain, project }) => domain === base && facts.own.includes(project))
    if (!isGranted && `.${facts.defaultDomain}`.endsWith(`.${base}`)) return 'covers the default domain'
  }
  const labels = base.split('.')
  for (const [index] of labels.entries()) {
    const domain = labels.slice(index).join('.')
    if (previewPatterns.some((pattern) => domainOfPattern(pattern) === domain && matchesStart(name, pattern)))
      return undefined
    const claim = claimOn(domain, facts, index === 0)
    if (!claim) continue
    return claim.isOwn || isOwnEnvironment(labels[index - 1], claim, facts) ? undefined : claim.text
  }
  return undefined
}

/** Returns the domain that a host gives its project: that of `*.shop.example` and `www.shop.example` is `shop.example`. */
function domainOf(name: string): string {
  return name.replace(/^(\*|www)\.(?=.+\.)/, '').replace(/^\*\./, '')
}

/** @param isExact whether the caller asks for the domain itself */
function claimOn(domain: string, facts: DomainFacts, isExact: boolean): Claim | undefined {
  const { own, zones, defaultDomain } = facts
  const grants = facts.grants.filter((grant) => grant.domain === domain)
  // Nobody gets a top-level domain, or the default domain, by naming a host after it.
  const isShared = !domain.includes('.') || domain === defaultDomain
  const hosts = facts.hosts.filter(({ name }) => name === domain || domainOf(name) === domain)
  // A path does not give its project the domain, but keeps others out.
  const claiming = hosts.filter(
    ({ name, path, isOwn }) => (!isShared || name.startsWith('*')) && (path === '/' || !isOwn),
  )
  const byDefault = claiming.length > 0 ? undefined : defaultOwnerOf(domain, facts)
  const projects = grants.map(({ project }) => project).concat(byDefault ?? [])
  const roots = claiming.filter(({ path }) => path === '/')
  if (projects.length + claiming.length > 0) {
    return {
      isOwn: projects.some((project) => own.includes(project)) || roots.some(({ isOwn }) => isOwn),
      text: isExact ? 'belongs to another project' : "is in another project's domain",
      projects: [...projects, ...roots.map(({ project }) => project)],
    }
  }
  if (zones.includes(domain))
    return { isOwn: false, text: 'is in a connected DNS zone, and is not granted to the project' }
  return isExact && domain === defaultDomain ? { isOwn: false, text: 'is the default domain' } : undefined
}

/** Returns the project of `PROJECT` or `PROJECT-…` in the default domain. The longest name wins, because that of `shop-staging` starts like `shop`. */
function defaultOwnerOf(domain: string, { defaultDomain, projects, own }: DomainFacts): string | undefined {
  const [label, parent] = domain.split(/\.(.*)/)
  if (defaultDomain === undefined || parent !== defaultDomain) return undefined
  const labelOf = (project: string): string => defaultHost(parent, project).slice(0, -parent.length - 1)
  return [...own, ...projects]
    .filter((project) => `${label}-`.startsWith(`${labelOf(project)}-`))
    .sort((a, b) => labelOf(b).length - labelOf(a).length)[0]
}

/** The project `shop-staging` may have `staging.DOMAIN` in the domains of `shop`. */
function isOwnEnvironment(label: string | undefined, { projects = [] }: Claim, { own }: DomainFacts): boolean {
  return (
    ENVIRONMENTS.includes(label ?? '') && projects.some((project) => project && own.includes(`${project}-${label}`))
  )
}

function domainOfPattern(pattern: string): string {
  return pattern.replace(/^.*\*[^.]*\./, '')
}

function matchesStart(name: string, pattern: string): boolean {
  return name.startsWith(pattern.slice(0, pattern.indexOf('*')))
}
