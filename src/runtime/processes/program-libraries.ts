import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'

/**
 * Returns the existing library directories that were installed with a program. Conda, nvm, asdf, Volta and pyenv use `lib` next to the
 * program's `bin`. Homebrew uses three directories shared by all programs.
 * @param program real path
 */
export function programLibraries(program: string): string[] {
  const [homebrew, cellarPath] = program.split('/Cellar/')
  if (cellarPath !== undefined) return existing(homebrew as string, ['Cellar', 'lib', 'opt'])
  return basename(dirname(program)) === 'bin' ? existing(dirname(dirname(program)), ['lib', 'lib64']) : []
}

function existing(prefix: string, names: readonly string[]): string[] {
  return names.map((name) => join(prefix, name)).filter((path) => existsSync(path))
}
