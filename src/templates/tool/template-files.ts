import { posix } from 'node:path'
import type { ProjectFiles } from '../../pushes/contract/stored-file.ts'
import type { Variables } from './interpolate.ts'
import type { TemplateCompose } from './template-compose.ts'
import type { TemplateSecrets } from './template-secrets.ts'

const moved = (path: string): string => path.replace(/^\.\.\/files(?=[/:]|$)/, './files')

/**
 * Moves the template's files from `../files` into the project's folder, and changes the Compose file to match. A file that contains a secret
 * becomes a secret itself. @returns the other files
 */
export function placeFiles(
  compose: TemplateCompose,
  written: ProjectFiles,
  secrets: TemplateSecrets,
  variables: Variables,
): ProjectFiles {
  const files = new Map(written.map(({ path, text }) => [posix.join('files', path), text]))
  const outside = [...files.keys()].find((path) => !path.startsWith('files/'))
  if (outside !== undefined) throw new Error(`template.toml: the mount ${outside} is outside the template's folder`)
  for (const [name, source] of [compose.secrets, compose.configs].flatMap((section) => Object.entries(section ?? {}))) {
    if ((source.file ?? source.environment) === undefined) continue
    const text =
      source.file === undefined
        ? variables.get(source.environment ?? '')
        : files.get(posix.normalize(moved(source.file)))
    if (!text)
      throw new Error(
        `docker-compose.yml: ${name} reads ${source.file ?? source.environment}, which the template lacks`,
      )
    delete source.file
    source.environment = secrets.store(`FILE_${name}`, secrets.withValues(text))
  }
  const hidden = [...files].filter(([, text]) => secrets.isIn(text))
  const stored = hidden.map(([path, text]) => ({
    path,
    variable: secrets.store(`FILE_${posix.basename(path)}`, secrets.withValues(text)),
  }))
  for (const { path } of stored) files.delete(path)
  for (const service of Object.values(compose.services)) {
    service.volumes = service.volumes?.flatMap((entry) => {
      const mount = typeof entry === 'string' ? moved(entry) : { ...entry, source: entry.source && moved(entry.source) }
      const [source = '', target = ''] = typeof mount === 'string' ? mount.split(':') : [mount.source, mount.target]
      const folder = source.startsWith('.') ? posix.join(source, '/') : '/'
      const inside = stored.filter(({ path }) => `${path}/`.startsWith(folder))
      for (const { path, variable } of inside) {
        const name = variable.toLowerCase()
        compose.secrets = { ...compose.secrets, [name]: { environment: variable } }
        service.secrets = [
          ...(service.secrets ?? []),
          { source: name, target: posix.join(target, path.slice(folder.length)) },
        ]
        if (`${path}/` === folder) return []
        // The engine cannot create a mount point in a read-only folder.
        files.set(path, '')
      }
      return [mount]
    })
  }
  return [...files].map(([path, text]) => ({ path, text }))
}
