/* What the backups of services and those of the coordinator both need to reach a destination. */
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'

/** Reads NAME=VALUE lines, and returns the names in capitals. Of a file like `~/.aws/credentials`, the section `default` counts. */
export function parseCredentials(text: string): Record<string, string> {
  const credentials: Record<string, string> = {}
  let section = 'default'
  for (const line of text.split('\n').map((each) => each.trim())) {
    section = /^\[(.+)\]$/.exec(line)?.[1]?.trim() ?? section
    const [, name, , value = ''] = /^(?:export )?(\w+)\s*=\s*(["']?)(.*?)\2$/.exec(line) ?? []
    if (section === 'default' && name !== undefined) credentials[name.toUpperCase()] = value
  }
  return credentials
}

/** @throws if the secret does not exist */
export function requireSecret(secrets: { secretValue(name: string): string | undefined }, name: string): string {
  const value = secrets.secretValue(name)
  if (value === undefined) throw new Error(`Secret ${name} does not exist. Set it with: p2p secrets set ${name}`)
  return value
}

export function requireOnline(membership: Pick<Membership, 'get'>, nodeId: NodeId): void {
  const member = membership.get(nodeId)
  if (!isOnline(member))
    throw new Error(`Node ${nodeId} is ${member ? 'offline' : 'unknown'}. Check it with: p2p nodes`)
}
