import { HOME_PATH, isInside, type Manifest } from '../../service/index.ts'
import { dependenciesOf, readPackageJson } from '../archive/installed-packages.ts'
import { standalonePlace } from './node-apps.ts'
import { has, text } from './project.ts'

/** The folders that a framework or application writes to, and its key. */
export interface FrameworkFolders {
  name: string
  scratch: string[]
  /** Folders with users' files, by the name of their volume. */
  volumes: Record<string, string>
  /** The variable of a random key without which it does not start. */
  key?: { variable: string; length?: number }
}

/** @param folder an absolute path */
export function frameworkFolders(folder: string): FrameworkFolders | undefined {
  const hasAll = (...paths: string[]): boolean => paths.every((path) => has(folder, path))
  if (has(folder, 'wp-includes') || hasAll('wp-content', 'wp-config.php'))
    return { name: 'WordPress', scratch: [], volumes: { uploads: 'wp-content/uploads' } }
  if (hasAll('doku.php', 'data')) return { name: 'DokuWiki', scratch: [], volumes: { data: 'data', conf: 'conf' } }
  if (hasAll('config.ru', 'config/application.rb')) {
    const stores = ['storage', 'database'].some((name) =>
      /^[^#\n]*\bstorage["'/]/m.test(text(folder, `config/${name}.yml`)),
    )
    const scratch = ['tmp', 'tmp/pids', 'tmp/sockets', 'log']
    return {
      name: 'Rails',
      scratch,
      volumes: stores ? { storage: 'storage' } : {},
      key: { variable: 'SECRET_KEY_BASE' },
    }
  }
  if (hasAll('artisan', 'bootstrap/app.php')) {
    const framework = ['cache', 'sessions', 'views'].map((name) => `storage/framework/${name}`)
    const scratch = ['bootstrap/cache', ...framework, 'storage/logs']
    return { name: 'Laravel', scratch, volumes: { storage: 'storage/app' }, key: { variable: 'APP_KEY', length: 32 } }
  }
  if (hasAll('bin/console', 'config/bundles.php'))
    return { name: 'Symfony', scratch: ['var/cache', 'var/log'], volumes: {} }
  const packageJson = readPackageJson(folder)
  const hasOwnDirectory = /\s(-u|--userDir)\b/.test(`${packageJson.scripts?.['start']} ${text(folder, 'Procfile')}`)
  if (dependenciesOf(packageJson).includes('node-red') && !hasOwnDirectory)
    return { name: 'Node-RED', scratch: [], volumes: { home: HOME_PATH } }
  if (
    dependenciesOf(packageJson).includes('next') ||
    has(folder, '.next/BUILD_ID') ||
    has(folder, '.next/standalone')
  ) {
    const config = ['js', 'mjs', 'ts'].map((end) => text(folder, `next.config.${end}`)).join('\n')
    const output = /^[^/\n]*\bdistDir['"]?:\s*['"](?:\.\/)?(\.?\w[\w-]*)['"]/m.exec(config)?.[1] ?? '.next'
    const place = standalonePlace(folder)
    const scratch = [`${output}/cache`, ...(place === undefined ? [] : [`${place}/.next/cache`])]
    return { name: 'Next.js', scratch, volumes: {} }
  }
  return undefined
}

/** Returns a framework's volumes as the line of `p2p.yaml`, or undefined if it needs none. */
export function volumesLine({ volumes }: FrameworkFolders): string | undefined {
  const entries = Object.entries(volumes).map(([name, path]) => `${name}:${path}`)
  return entries.length > 0 ? `volumes: [${entries.join(', ')}]` : undefined
}

/**
 * Gives a program the scratch folders of its framework, unless it sets its own. Volumes tie a service to a node, so they are only suggested.
 * @param hasVolumes whether the user has chosen any
 * @returns notes, without final full stops
 */
export function applyFrameworkFolders(folder: string, manifest: Manifest, hasVolumes: boolean): string[] {
  const found = manifest.exec && frameworkFolders(folder)
  if (!found) return []
  const notes: string[] = []
  const mounted = Object.keys(manifest.exec?.volumes ?? {})
  const scratch = found.scratch.filter((path) => !mounted.some((each) => each === path || isInside(each, path)))
  if (manifest.scratch === undefined && scratch.length > 0) {
    manifest.detectedScratch = scratch
    notes.push(
      `Scratch folders for ${found.name}, which each start resets: ${scratch.join(', ')} (override with "scratch")`,
    )
  }
  const line = volumesLine(found)
  if (line !== undefined && !hasVolumes && manifest.web && !JSON.stringify(manifest).includes('{data}'))
    notes.push(
      `Warning: ${found.name} needs a volume for the files that its users save. Add "${line}" to the service in p2p.yaml`,
    )
  return notes
}
