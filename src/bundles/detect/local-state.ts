import type { Manifest } from '../../service/index.ts'
import { databaseDrivers } from './database-drivers.ts'
import { DOCKERFILES } from './detect-service.ts'
import { frameworkOf } from './frameworks.ts'
import { has, text } from './project.ts'

/**
 * Looks for signs that two instances of an app would disagree or collide.
 * @param manifest the folder's own, not yet validated
 * @returns a clause, or undefined if there are none
 */
export function singleInstanceReason(folder: string, manifest: Manifest = {}): string | undefined {
  const drivers = databaseDrivers(folder)
  const hasSqlServer = drivers.has('postgres') || drivers.has('mysql') || drivers.has('mariadb')
  const storesFiles =
    Object.keys({ ...frameworkOf(folder)?.volumes, ...manifest.container?.volumes }).length > 0 ||
    /\{data\}|\{volume:/.test(JSON.stringify(manifest) + text(folder, 'Procfile')) ||
    manifest.permissions?.write?.[0] !== undefined ||
    DOCKERFILES.some((name) => /^\s*VOLUME\s/im.test(text(folder, name)))
  if (manifest.singleton) return 'it is a singleton'
  if (Object.values(manifest.ports ?? {}).some((port) => port !== 0)) return 'it has a fixed port'
  if (storesFiles) return 'it stores files'
  if (drivers.has('sqlite') || (has(folder, 'manage.py') && !hasSqlServer)) return 'it may use SQLite'
  return ['index.php', 'public/index.php'].some((path) => has(folder, path))
    ? 'PHP stores sessions in files'
    : undefined
}
