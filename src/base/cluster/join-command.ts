/*
 * Shell commands that join a machine to the cluster. The CLI and the dashboard show these commands. The token is never passed as an argument,
 * because every user on a machine can see the arguments of a process.
 */

import { shellWord } from '../text/shell-words.ts'
import { isLoopback } from '../net/is-loopback.ts'
import { isPrivateAddress } from '../net/private-address.ts'

/**
 * Chooses the `HOST:PORT` at which another machine can reach the coordinator.
 * @param reached the address that this machine uses
 * @param announced the coordinator's advertised addresses, best first
 * @returns undefined if the coordinator only has loopback addresses
 */
export function addressForOthers(reached: string, announced: readonly string[]): string | undefined {
  return [reached, ...announced].find((address) => !isLoopback(address.replace(/:\d+$/, '')))
}

/**
 * Suggests an address to use instead of `chosen` on a machine in another network.
 * @returns undefined if there is no reason to think that `chosen` works only in some networks
 */
export function addressHint(
  chosen: string,
  { addresses = [], public_addresses: found = [] }: { addresses?: string[]; public_addresses?: string[] },
): string | undefined {
  const [local] = addresses
  if (found.includes(chosen) && local !== undefined && !found.includes(local))
    return `Workers have reached the coordinator at ${chosen}. In the coordinator's own network, you can also use ${local}.`
  const host = chosen.replace(/^\[|\]?:\d+$/g, '')
  if (!isPrivateAddress(host) || isLoopback(host)) return undefined
  const other = found[0] ?? "the coordinator's public address"
  return `${chosen} is a private address. On a machine in another network, replace it with ${other}.`
}

/**
 * Returns a command that installs the coordinator's release on a Linux machine and joins that machine to the cluster. The command needs only
 * curl, and pins the coordinator's public keys.
 */
export function installCommand(coordinator: string, keyPins: readonly string[], token: string): string {
  const url = shellWord(`https://${coordinator}/install`)
  const curl = `curl -fsSk --noproxy '*' --pinnedpubkey '${keyPins.join(';')}' ${url}`
  return `${curl} | P2P_JOIN_TOKEN=${token} sh`
}

/** Returns the join command for a machine that already has `p2p`. */
export function joinCommand(coordinator: string, role: string, token: string): string {
  return `P2P_JOIN_TOKEN=${token} p2p --config config/${role}.yaml --coord ${shellWord(coordinator)}`
}

/** Returns {@link joinCommand} for PowerShell, which would read unquoted addresses with commas as an array. */
export function powerShellJoinCommand(coordinator: string, role: string, token: string): string {
  return `$env:P2P_JOIN_TOKEN = '${token}'; p2p --config config/${role}.yaml --coord '${coordinator}'`
}
