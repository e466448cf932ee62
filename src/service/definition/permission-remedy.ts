import { networkInterfaces } from 'node:os'
import { ownValue } from '../../base/json/own-value.ts'

/** Maps Node.js permission names to fields of `manifest.json`. */
const MEMBERS: Readonly<Record<string, string>> = {
  FileSystemRead: '"read"',
  FileSystemWrite: '"write"',
  ChildProcess: '"childProcess": true',
  WorkerThreads: '"childProcess": true',
  Addon: '"childProcess": true',
  Net: '"net": true',
}
/** Maximum depth of the `cause` chain to search. `fetch`, for example, wraps the underlying error. */
const CAUSES_MAX = 4
const ADDONS_DISABLED = 'ERR_DLOPEN_DISABLED'
const UNREACHABLE_CODES: ReadonlySet<unknown> = new Set(['ENETUNREACH', 'EADDRNOTAVAIL', 'EAI_AGAIN'])

/** Returns the fix for an error caused by the Node.js permission model; undefined for any other error. */
export function permissionRemedy(error: unknown): string | undefined {
  let denied = error
  for (let i = 0; i < CAUSES_MAX && !isDenied(denied); i++) {
    if (isWithoutNetwork(denied)) return remedyOf(MEMBERS['Net'] as string)
    if (isWithoutAddons(denied)) return remedyOf(MEMBERS['Addon'] as string)
    denied = denied instanceof Error ? denied.cause : undefined
  }
  if (!isDenied(denied)) return undefined
  const { permission, resource } = denied
  // The error for a denied connection does not name the missing permission.
  const member = typeof permission === 'string' ? ownValue(MEMBERS, permission) : '"net": true'
  const what = typeof resource === 'string' && resource !== '' ? ` for ${resource}` : ''
  return member && remedyOf(`${member}${what}`)
}

function remedyOf(member: string): string {
  return `Request the permission in manifest.json: "permissions": { ${member} }`
}

/** Before Node.js 25, a service without the `net` permission runs in an empty network namespace, which does not even have a loopback interface. */
function isWithoutNetwork(error: unknown): boolean {
  const isUnreachable =
    typeof error === 'object' && error !== null && 'code' in error && UNREACHABLE_CODES.has(error.code)
  return isUnreachable && Object.keys(networkInterfaces()).length === 0
}

/**
 * Whether the error means that a native addon was blocked. That error has its own code, and packages often wrap it or quote it in another
 * error.
 */
function isWithoutAddons(error: unknown): boolean {
  if (error instanceof Error && error.message.includes(ADDONS_DISABLED)) return true
  return typeof error === 'object' && error !== null && 'code' in error && error.code === ADDONS_DISABLED
}

function isDenied(error: unknown): error is { permission?: unknown; resource?: unknown } {
  return typeof error === 'object' && error !== null && 'code' in error && error.code === 'ERR_ACCESS_DENIED'
}
