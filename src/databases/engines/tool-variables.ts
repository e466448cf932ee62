import { type Manifest, programOf } from '../../service/index.ts'

/** Returns the variables that the scripts need in addition to the service's own. */
export function toolVariables(manifest: Manifest, ports: Readonly<Record<string, number>>): Record<string, string> {
  const [port] = Object.values(manifest.container ? (manifest.container.ports ?? {}) : ports)
  const { args = [] } = programOf(manifest) ?? {}
  const password = args.includes('--requirepass') ? args[args.indexOf('--requirepass') + 1] : undefined
  return {
    P2P_PORT: port === undefined ? '' : String(Number.parseInt(String(port), 10)),
    ...(password !== undefined && { REDISCLI_AUTH: password }),
  }
}
