import { resolve, sep } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import { requestedPermissions } from '../../service/definition/manifest.ts'
import type { ServiceSpec } from '../service-spec.ts'

/**
 * Checks that a service has the permissions and secrets that its manifest requests.
 * @throws {RpcError} P2P_SERVICE_PERMISSION_DENIED, P2P_SERVICE_LOAD_FAILED
 */
export function checkSpec({ name, manifest, folder, permissions, secrets }: ServiceSpec): void {
  const requested = requestedPermissions(manifest, folder)
  const missing = [
    ...(requested.net && !permissions.net ? ['net'] : []),
    ...(requested.childProcess && !permissions.childProcess ? ['childProcess'] : []),
    ...(requested.subject && !permissions.subject ? ['subject'] : []),
    ...(requested.privileges ?? []).filter((privilege) => !permissions.privileges?.includes(privilege)),
    ...notCovered(requested.read, [...permissions.read, ...permissions.write]).map((path) => `read ${path}`),
    ...notCovered(requested.write, permissions.write).map((path) => `write ${path}`),
  ]
  if (missing.length > 0) {
    const message = `Service ${name} requests permissions that were not granted: ${missing.join(', ')}. Grant them, or remove them from "permissions"`
    throw new RpcError('P2P_SERVICE_PERMISSION_DENIED', message, { service: name, missing })
  }
  const lacking = (manifest.secrets ?? []).filter((secret) => !Object.hasOwn(secrets, secret))
  if (lacking.length === 0) return
  const message = `Service ${name} is missing required secrets: ${lacking.join(', ')}. Provide them with "p2p deploy --secret"`
  throw new RpcError('P2P_SERVICE_LOAD_FAILED', message, { service: name, secrets: lacking })
}

function notCovered(requested: readonly string[], granted: readonly string[]): string[] {
  const covers = (directory: string, path: string): boolean =>
    path === directory || path.startsWith(directory.endsWith(sep) ? directory : directory + sep)
  return requested.filter((path) => !granted.some((directory) => covers(resolve(directory), path)))
}
