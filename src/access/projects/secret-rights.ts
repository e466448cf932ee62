import { RpcError } from '../../base/errors.ts'
import { previewPrefixOf } from '../../pushes/contract/previews.ts'
import type { SecretFacts } from '../../deploy/contract/secrets.ts'
import { knownProjects, type Rights, type RightsNeeds } from '../rights/rights.ts'
import type { Permit } from '../rights/permit.ts'

interface SecretRightsNeeds extends RightsNeeds {
  /** Whether the cluster itself uses a secret, for example for backups or single sign-on. */
  isClusterSecret?: (name: string) => boolean
}

/** A member sees the secrets that their services use, and those that are named after their projects. */
export function visibleSecrets(needs: RightsNeeds, rights: Rights, all: SecretFacts[]): SecretFacts[] {
  if (!rights.isMember) return all
  const isOwn = ownNames(needs, rights.own())
  const { hasService } = rights.own()
  return all
    .map((secret) => ({ ...secret, usedBy: secret.usedBy.filter(hasService) }))
    .filter(({ name, usedBy }) => usedBy.length > 0 || isOwn(name))
}

/**
 * An operator already controls everything that a service receives, or that a project could give it. Any other secret may be the cluster's own.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireSettable(
  needs: SecretRightsNeeds,
  rights: Rights,
  all: SecretFacts[],
  names: readonly string[],
): void {
  if (rights.isAdmin) return
  const isOwn = ownNames(needs, rights.own())
  const permit = rights.own()
  for (const secret of names) {
    const users = all.find(({ name }) => name === secret)?.usedBy ?? []
    const isOfCluster = needs.isClusterSecret?.(secret)
    if (users.length > 0 && !permit.limits && !isOfCluster) continue
    const denial = (reason: string): RpcError =>
      new RpcError('P2P_RPC_ACCESS_DENIED', `${reason}, so only an admin may set it`, { secret })
    if (permit.limits && !isOwn(secret))
      throw permit.denial(
        `cannot set the secret ${secret}. Choose a name that starts with ${permit.limits.projects[0]}/`,
      )
    if (isOfCluster) throw denial(`The secret ${secret} holds credentials of the cluster or its backups`)
    if (!isOwn(secret))
      throw denial(`No service uses the secret ${secret}, and it is not named PROJECT/NAME after a known project`)
    if (!users.every(permit.hasService)) throw denial(`Another project also uses the secret ${secret}`)
  }
}

/**
 * An owner may delete the secrets of their projects that nothing needs.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireDeletable(needs: SecretRightsNeeds, rights: Rights, secret: string): void {
  if (rights.isAdmin) return
  const permit = rights.owned()
  if (!ownNames(needs, permit)(secret)) throw permit.denial(`cannot delete the secret ${secret}. Ask an admin`)

  const reason = needs.isClusterSecret?.(secret)
    ? 'it holds credentials of the cluster or its backups'
    : needs.deletions?.whySecretIsNeeded(secret)
  if (reason === undefined) return
  throw new RpcError('P2P_RPC_ACCESS_DENIED', `Only an admin may delete the secret ${secret} while ${reason}`, {
    secret,
  })
}

/** Returns a test for whether a secret is named after one of the caller's projects, after their previews or after their services. */
function ownNames(needs: RightsNeeds, { limits }: Permit): (secret: string) => boolean {
  const known = new Set(knownProjects(needs))
  const projects = limits?.projects ?? [...known]
  const services = limits?.services ?? needs.projects?.owners().keys() ?? []
  const derived = [...projects.map(previewPrefixOf), ...services].filter(
    (name) => !known.has(name) && !needs.deletions?.hasRecord(name),
  )
  const prefixes = new Set([...projects, ...derived].map((prefix) => `${prefix}/`))
  return (secret) => prefixes.has(secret.slice(0, secret.indexOf('/') + 1))
}
