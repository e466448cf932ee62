/* Moves a project's hosts below `localhost`, which browsers resolve to this machine without any setup. */
import { isIP } from 'node:net'
import type { ProjectFile } from '../project/service-keys.ts'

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

/** Points `https://{host:KEY}` at the local port, which serves plain HTTP. */
export function withLocalOrigins(value: string, port: number): string {
  return value.replaceAll(/\b(http|ws)s?:\/\/(\{host:[\w-]+\})(?!:)/g, `$1://$2:${port}`)
}

/** Like {@link withLocalOrigins}, for a local port that serves HTTPS. */
export function withSecureLocalOrigins(value: string, port: number): string {
  return value.replaceAll(/\b(http|ws)s?:\/\/(\{host:[\w-]+\})(?!:)/g, `$1s://$2:${port}`)
}

function partsOf(host: string): { name: string; path: string } {
  const [name = '', ...segments] = host.split('/')
  return { name: name.toLowerCase().replace(/\.$/, ''), path: segments.map((segment) => `/${segment}`).join('') }
}
