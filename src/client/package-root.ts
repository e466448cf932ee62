import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** Returns the directory of p2p-core's `package.json`, whether running from source or from a build. */
export function packageRoot(): string {
  for (let folder = import.meta.dirname; folder !== dirname(folder); folder = dirname(folder)) {
    const path = join(folder, 'package.json')
    if (existsSync(path) && (JSON.parse(readFileSync(path, 'utf8')) as { name?: unknown }).name === 'p2p-core') {
      return folder
    }
  }
  throw new Error('The p2p-core installation is incomplete: package.json is missing')
}
