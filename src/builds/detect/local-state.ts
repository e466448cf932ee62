import type { Manifest } from '../../service/index.ts'
import { databaseDrivers } from './database-drivers.ts'
import { dependencyNames } from './dependencies.ts'
import { DOCKERFILES } from './detect-service.ts'
import { frameworkOf } from './frameworks.ts'
import { has, text } from './project.ts'

/** Packages that keep sessions, connections, schedules or data in one process, unless another shares them. */
const IN_MEMORY: readonly [RegExp, unless?: RegExp][] = [
  [
    /^express-session$/,
    /^connect-(?!flash|history|timeout|ensure)|session-(store|sequelize)|-session-store$|^express-mysql-session$/,
  ],
  [/^(socket\.io|flask-socketio)$/, /^@socket\.io\/(?!cluster).*adapter$/],
  [/^(node-cron|node-schedule|cron|@nestjs\/schedule|(flask-)?apscheduler|streamlit|gradio)$/],
  [/^(h2|hsqldb)$/, /postgresql|mysql|mariadb/],
  [/^thymeleaf-extras-springsecurity\d$/, /^spring-session/],
]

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
  const dependencies = dependencyNames(folder)
  const uses = (pattern: RegExp | undefined): string | undefined => dependencies.find((name) => pattern?.test(name))
  const [stateful] = IN_MEMORY.find(([pattern, unless]) => uses(pattern) && !uses(unless)) ?? []
  if (stateful) return `${uses(stateful)} keeps state in memory`
  return ['index.php', 'public/index.php'].some((path) => has(folder, path))
    ? 'PHP stores sessions in files'
    : undefined
}
