import { isIP } from 'node:net'
import { posix } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { Document, parseDocument } from 'yaml'
import { messageOf } from '../../../base/errors.ts'
import { loadConfig } from '../../../config/index.ts'
import { CONFIG_FILE, DATA_DIRECTORY, type Machine } from './machine.ts'
import type { SetupRequest } from './request.ts'

/** Every node uses the coordinator's port, so that one firewall rule fits all machines. */
const NODE_PORT = 8001
export const LETS_ENCRYPT = 'https://acme-v02.api.letsencrypt.org/directory'
export const LOCAL_BACKUPS = '/var/backups/p2p-core'

/** The keys that must be equal on all coordinators. */
export interface SharedSettings extends Record<string, unknown> {
  acme?: { directory: string; email?: string }
  backup: { to: string | string[]; credentials_file?: string; credentials_secret?: string }
}

/**
 * Applies the request to the settings of the first coordinator. What the request does not mention stays as it is.
 * @param backupNodes the nodes that get the coordinator's backups, unless these have another destination than the local disk and those nodes
 */
export function sharedSettings(
  lead: Machine,
  { acme, backupTo }: SetupRequest,
  backupNodes: readonly string[],
): SharedSettings {
  const kept = ['acme', 'alerts', 'backup', 'oidc', 'certificate_lifetime'].flatMap((key) => {
    const value = lead.hasVault ? lead.settings?.[key] : undefined
    return value ? [[key, value] as const] : []
  })
  const before = Object.fromEntries(kept) as Partial<SharedSettings>
  const current = before.backup?.to ?? LOCAL_BACKUPS
  const usual = [LOCAL_BACKUPS, ...backupNodes.map((id) => `node:${id}`)]
  const isUsual = backupNodes.length > 0 && [current].flat().every((place, index) => place === usual[index])
  const to = backupTo === undefined ? (isUsual ? usual : current) : backupDestination(backupTo)
  const directory = acme?.directory ?? before.acme?.directory ?? LETS_ENCRYPT
  return {
    ...before,
    ...(acme && { acme: { ...before.acme, directory, email: acme.email } }),
    backup: { every: '6h', ...before.backup, to } as SharedSettings['backup'],
  }
}

/** Returns the key that tells a node its public address. A hostname that the user has put there stays. */
export function addressSettings(
  { publicAddress, settings }: Machine,
  machines: readonly Machine[],
): { public_address?: string } {
  const current = settings?.['public_address']
  if (publicAddress === undefined || (typeof current === 'string' && isIP(current) === 0)) return {}
  // A router that forwards a port to each machine has one address for all of them.
  const users = machines.filter((one) => one.publicAddress === publicAddress || one.addresses.includes(publicAddress))
  return users.length === 1 ? { public_address: publicAddress } : {}
}

/** Returns what a node would say about a config file with this text, if it would refuse it. */
export function configMistake(text: string): string | undefined {
  try {
    loadConfig({ file: CONFIG_FILE, text, environment: {} })
    return undefined
  } catch (error) {
    return messageOf(error)
  }
}

export function portOf({ hasVault, settings }: Machine): number {
  if (!hasVault) return NODE_PORT
  return Number(settings?.['port'] ?? (settings?.['coordinator_mode'] ? NODE_PORT : NODE_PORT + 1))
}

/** In a directory, the node gets a subdirectory of its own, so that the owner of the user's directory need not change. */
export function backupDestination(backupTo: string): string {
  return backupTo.startsWith('s3:') ? backupTo : posix.join(backupTo, 'p2p-core')
}

/** @param joins the coordinator's address; undefined for the machine that creates the cluster */
export function newConfig(nodeId: string, joins: string | undefined, shared: Record<string, unknown>): string {
  return new Document({
    node_id: nodeId,
    port: NODE_PORT,
    ...(joins === undefined ? { coordinator_mode: true } : { coordinator_addresses: [joins] }),
    state_directory: `${DATA_DIRECTORY}/state`,
    services_directory: `${DATA_DIRECTORY}/services`,
    plot_file: `${DATA_DIRECTORY}/plot`,
    ...shared,
  }).toString({ lineWidth: 0 })
}

/** Returns the keys in which a machine's config file differs from the shared settings. */
export function differingKeys({ settings }: Machine, shared: Record<string, unknown>): string[] {
  return Object.keys(shared).filter((key) => !isDeepStrictEqual(settings?.[key], shared[key]))
}

/** Sets the shared keys, and keeps the file's other keys and comments. */
export function changedConfig(machine: Machine, shared: Record<string, unknown>): string {
  const document = parseDocument(machine.configText ?? '')
  for (const key of differingKeys(machine, shared)) document.set(key, shared[key])
  return document.toString({ lineWidth: 0 })
}
