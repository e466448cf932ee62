import { lstatSync, readlinkSync } from 'node:fs'
import { dirname, isAbsolute, join, parse, resolve, sep } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'

/** Maximum number of symbolic links to follow for one path, as in Linux. */
const LINKS_MAX = 40

export interface ResolvedPath {
  /** The path without symbolic links. It need not exist. */
  real: string
  /** The links that were followed, in order. No `path` has a link among its parents. */
  links: { path: string; target: string }[]
}

/** Follows the symbolic links in every component of an absolute path, including links whose target does not exist. */
export function followLinks(path: string): ResolvedPath {
  const links: ResolvedPath['links'] = []
  const follow = (start: string, rest: string): string => {
    const { root } = parse(rest)
    let at = isAbsolute(rest) ? resolve(root) : start
    for (const name of rest.slice(root.length).split(sep)) {
      const next = join(at, name)
      const target = links.length < LINKS_MAX ? targetOf(next) : undefined
      if (target !== undefined) links.push({ path: next, target })
      at = target === undefined ? next : follow(dirname(next), target)
    }
    return at
  }
  return { real: follow(sep, resolve(path)), links }
}

function targetOf(path: string): string | undefined {
  try {
    return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() ? readlinkSync(path) : undefined
  } catch {
    return undefined
  }
}

/**
 * Returns the real path of a requested path, which must lie inside one of the grants. Call it immediately before mounting, and mount the result.
 * A grant may itself lead through symbolic links, but a link in a directory that a service can write must not leave that directory.
 * @param grants what the deploying user granted (`ServiceSpec.granted`), not what the manifest requests
 * @param writable directories in which a service may have created links
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED
 */
export function resolveGrantedPath(path: string, grants: readonly string[], writable: readonly string[]): string {
  const { real } = followLinks(path)
  const untrusted = writable.map((directory) => followLinks(directory).real)
  const covers = (grant: string): boolean => {
    const { real: root, links } = followLinks(grant)
    const leaves = (directory: string): boolean =>
      !isWithin(root, directory) && links.some((link) => isWithin(dirname(link.path), directory))
    return isWithin(real, root) && !untrusted.some(leaves)
  }
  if (grants.some(covers)) return real
  const message = `${path} resolves to ${real}, which the service has no permission to access. Remove the symbolic link, or request and grant that path instead`
  throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
}
