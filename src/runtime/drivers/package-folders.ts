import { lstat, readdir, realpath } from 'node:fs/promises'
import { dirname, join, sep } from 'node:path'

/** Maximum number of directories to search for links. */
const FOLDERS_MAX = 1_000
const PACKAGES = 'node_modules'

/**
 * Returns the directories outside `folder` that may contain the service's packages. These are the `node_modules` directories above `folder`,
 * and any workspace packages that are linked there.
 */
export async function packageFolders(folder: string): Promise<string[]> {
  const found = new Set([folder])
  for (const from of found) {
    for (let at = from; found.size < FOLDERS_MAX; at = dirname(at)) {
      const packages = join(at, PACKAGES)
      for (const link of await linksIn(packages)) {
        const real = await realpath(link).catch(() => undefined)
        if (real !== undefined && !real.includes(`${sep}${PACKAGES}${sep}`)) found.add(real)
      }
      if (at !== from && !found.has(packages) && (await lstat(packages).catch(() => undefined))) found.add(packages)
      if (at === dirname(at)) break
    }
  }
  found.delete(folder)
  return [...found]
}

/** Lists the links in a `node_modules` directory, including scoped ones (`@shop/money`). Skips p2p-core, which is linked only for editors. */
async function linksIn(packages: string): Promise<string[]> {
  const entries = await readdir(packages, { withFileTypes: true }).catch(() => [])
  const scopes = entries.filter(({ name }) => name.startsWith('@'))
  const below = await Promise.all(scopes.map(({ name }) => linksIn(join(packages, name))))
  const links = entries.filter((entry) => entry.isSymbolicLink() && entry.name !== 'p2p-core')
  return [...links.map(({ name }) => join(packages, name)), ...below.flat()]
}
