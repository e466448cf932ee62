/* Expands `{host:KEY}`, so that the variables with an app's own address follow its "hosts". */
import type { ProjectFile, ResolvedKeys } from './service-keys.ts'

const HOST_PLACEHOLDER = /\{host:([\w-]+)\}/g
/** Many apps refuse to start with an empty or invalid URL, and a service may be deployed before it has a host. */
const NO_HOST = 'localhost'

/** The hostname of each service by its key, or undefined if it has none. */
type Hostnames = ReadonlyMap<string, string | undefined>

export function hostPlaceholder(key: string): string {
  return `{host:${key}}`
}

/** @param unrouted the keys of the services whose hosts are left out, as in a preview */
export function hostnamesOf(services: ProjectFile['services'], unrouted: readonly string[]): Hostnames {
  const hostnames = new Map<string, string | undefined>()
  for (const [key, { hosts = [] }] of Object.entries(services)) {
    const routed = unrouted.includes(key) ? [] : [hosts].flat()
    const first = routed.find((host) => !host.startsWith('*'))
    // Browsers send the name in lower case and in ASCII, and apps compare it as text.
    hostnames.set(key, first && URL.parse(`https://${first}`)?.hostname)
  }
  return hostnames
}

/** Text that names no service stays as it is, because an older file may use it for something else. */
export function withHostnames(keys: ResolvedKeys, hostnames: Hostnames): ResolvedKeys {
  const expand = (match: string, key: string): string => (hostnames.has(key) ? (hostnames.get(key) ?? NO_HOST) : match)

  const expanded = { ...keys }
  for (const place of ['env', 'build', 'container'] as const) {
    const text = JSON.stringify(keys[place] ?? null)
    if (text.includes('{host:')) expanded[place] = JSON.parse(text.replace(HOST_PLACEHOLDER, expand)) as never
  }
  return expanded
}

/** Names the placeholders that do not expand to a real host. */
export function hostnameWarnings(services: ProjectFile['services'], hostnames: Hostnames): string[] {
  const text = JSON.stringify(Object.values(services).map(({ env, build, container }) => [env, build, container]))
  const used = new Set(Array.from(text.matchAll(HOST_PLACEHOLDER), ([, key = '']) => key))

  return [...used].flatMap((key) => {
    const placeholder = hostPlaceholder(key)
    if (!hostnames.has(key)) return `${placeholder} is passed as written, because the file has no service ${key}`
    return hostnames.get(key) === undefined ? `${placeholder} is ${NO_HOST} until ${key} has "hosts" in the file` : []
  })
}
