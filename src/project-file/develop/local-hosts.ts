/* Moves a project's hosts below `localhost`, which browsers resolve to this machine without any setup. */
import { isIP } from 'node:net'
import { bucketOfS3Key } from '../project/s3-variables.ts'
import type { ProjectFile, ServiceKeys } from '../project/service-keys.ts'

export const LOCALHOST = 'localhost'

/** Returns the hostname that becomes `localhost`: the first of an app, or the shortest that it is a subdomain of. */
export function mainHostname(services: ProjectFile['services']): string | undefined {
  const names = Object.values(services)
    .filter(({ bucket }) => bucket === undefined)
    .flatMap(({ hosts = [] }) => [hosts].flat().map((host) => partsOf(host).name.replace(/^\*\./, '')))
  if (names.includes(LOCALHOST)) return LOCALHOST

  const [first] = names
  const above = names.filter((name) => name === first || first?.endsWith(`.${name}`))
  return above.sort((a, b) => a.length - b.length)[0]
}

/** With the main hostname `shop.example`, turns `api.shop.example/v1` into `api.localhost/v1`, and `blog.example` into `blog.example.localhost`. */
export function localHost(host: string, main: string | undefined): string {
  const { name, path } = partsOf(host)
  if (name === main) return LOCALHOST + path
  if (main !== undefined && name.endsWith(`.${main}`)) return name.slice(0, -main.length) + LOCALHOST + path
  if (name.endsWith(`.${LOCALHOST}`)) return name + path

  const address = name.replace(/^\[(.*)\]$/, '$1')
  const label = isIP(address) === 0 ? name : `ip-${address.replaceAll(/[.:]/g, '-')}-0`
  return `${label}.${LOCALHOST}${path}`
}

/** Points `https://{host:KEY}` in a service's variables at the local port, and its S3 client at the bucket's local address. */
export function withLocalAddresses(original: ServiceKeys, port: number, protocol: 'http' | 'https'): ServiceKeys {
  const origin = protocol === 'https' ? `$1s://$2:${port}` : `$1://$2:${port}`
  const local = (value: unknown): string =>
    String(value).replaceAll(/\b(http|ws)s?:\/\/(\{host:[\w-]+\})(?!:)/g, origin)
  const localEnv = (env: object) => Object.fromEntries(Object.entries(env).map(([name, value]) => [name, local(value)]))

  const keys = { ...original }
  if (keys.env) keys.env = localEnv(keys.env)
  if (typeof keys.build === 'object' && keys.build.env) keys.build = { ...keys.build, env: localEnv(keys.build.env) }
  // Only the user's computer can reach the bucket's host, and unlike browsers, many programs cannot resolve a name below localhost.
  if (keys.s3 !== undefined) keys.s3 = `${bucketOfS3Key(keys.s3)}.local`
  return keys
}

function partsOf(host: string): { name: string; path: string } {
  const [name = '', ...segments] = host.split('/')
  return { name: name.toLowerCase().replace(/\.$/, ''), path: segments.map((segment) => `/${segment}`).join('') }
}
