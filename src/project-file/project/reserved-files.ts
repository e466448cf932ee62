import { statSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import type { ReservedFile } from '../../builds/packing/reserved-files.ts'
import { wordsOf } from '../../builds/packing/ignored-files.ts'
import type { Manifest } from '../../service/index.ts'
import type { ProjectFile, ServiceKeys } from './service-keys.ts'

/**
 * Lists what a `p2p.yaml` names, in any of its environments: files of settings, the folders of services, and the files that their commands and
 * mounts use. Every environment gets the same list, so staging never serves the settings of production.
 * @param file an absolute path
 */
export function reservedFiles(file: string, variants: readonly ProjectFile[]): ReservedFile[] {
  const folder = resolve(file, '..')
  const ofService = (keys: ServiceKeys): ReservedFile[] => {
    const { path = '.', config } = keys
    const container = keys.container as Manifest['container']
    const others = [
      path,
      ...(typeof config === 'string' ? [config] : []),
      ...Object.values(container?.mounts ?? {}).map((source) => resolve(folder, path, source)),
      ...wordsOf(commandsOf(keys))
        .map((word) => resolve(folder, path, word))
        .filter(isScript),
    ]
    return [
      ...[keys['env-file'] ?? []].flat().map((each) => ({ path: resolve(folder, each), hasVariables: true })),
      ...others.map((each) => ({ path: resolve(folder, each) })),
    ]
  }
  return [{ path: file }, ...variants.flatMap(({ services }) => Object.values(services).flatMap(ofService))]
}

function commandsOf({ command, release, exec, health }: ServiceKeys): string[] {
  const check = health?.kind === 'script' ? [health.command, ...(health.args ?? [])] : []
  return [command, release, exec?.command, ...(exec?.args ?? []), ...check].filter((text) => typeof text === 'string')
}

/** Some frameworks run their jobs through the site's own entry point. */
function isScript(path: string): boolean {
  return tryOr(() => statSync(path).isFile(), false) && !/^index\.(php|html)$/.test(basename(path))
}
