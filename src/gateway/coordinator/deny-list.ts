import { RpcError } from '../../base/errors.ts'
import { canonicalRange } from '../address-ranges.ts'
import type { Host, HostChange } from '../contract/gateway-admin.ts'
import { formatHost } from '../host-name.ts'

/**
 * Adds and removes entries of a host's deny list.
 * @throws {RpcError} P2P_GATEWAY_HOST_INVALID if an entry to remove is not in the list
 */
export function withDenyEdits(
  { deny = [], ...host }: Host,
  { addDeny = [], removeDeny = [] }: Pick<HostChange, 'addDeny' | 'removeDeny'>,
): Host {
  const listed = new Set([...deny, ...addDeny].map(canonicalRange))
  for (const range of new Set(removeDeny.map(canonicalRange))) {
    if (!listed.delete(range)) throw notListed(host, range)
  }
  return listed.size === 0 ? host : { ...host, deny: [...listed] }
}

function notListed(host: Host, range: string): RpcError {
  const name = formatHost(host)
  const isFromFile = host.fileRules?.deny?.map(canonicalRange).includes(range)
  const message = isFromFile
    ? `The project's file denies ${range} at ${name}. Remove it from "deny" there, and deploy`
    : `${range} is not an entry of the deny list of ${name}. To see the entries, run: p2p hosts`
  return new RpcError('P2P_GATEWAY_HOST_INVALID', message, { host: name })
}
