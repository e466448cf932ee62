import { existsSync } from 'node:fs'
import { basename, dirname, isAbsolute, join } from 'node:path'
import { followLinks } from './granted-path.ts'
import { programLibraries } from './program-libraries.ts'
import { interpreterOf } from './start-problem.ts'
import { findCommand } from './system-tools.ts'

/** Files that mark the parent of `bin` or `shims` as one product's installation: a Python venv, a conda environment, a JDK, Node.js, pyenv, rbenv, asdf. */
const MARKS = ['pyvenv.cfg', 'conda-meta', 'lib/jvm.cfg', 'include/node', 'libexec/pyenv', 'libexec/rbenv', 'installs']
/** The parts of such an installation. It may share its directory with other files, as a venv does that was created in a project's root. */
const PARTS =
  'bin sbin shims lib lib64 libexec include share etc conf ssl versions installs plugins pyenv.d rbenv.d pyvenv.cfg version release'
/** The parts of Go's own directory, which conda keeps in `go`. */
const GO_PARTS = ['bin', 'lib', 'pkg', 'src', 'go.env', 'VERSION']
const SYSTEM_PREFIXES = ['/', '/usr', '/usr/local']
/** Linux allows a script to be the interpreter of another, up to this depth. */
const INTERPRETERS_MAX = 4

/**
 * Returns the paths that a program needs to start: itself, its interpreter, and the files that were installed with them.
 * @param path the service's search path, for `#!/usr/bin/env NAME`
 * @param isTrusted whether a real path is out of the reach of services. Links beside any other program could lead anywhere.
 */
export function installationOf(
  program: string,
  path: string,
  isTrusted: (path: string) => boolean,
  depth = 0,
): string[] {
  if (depth > INTERPRETERS_MAX || !isAbsolute(program) || findCommand(program, '/') === undefined) return []
  const { real, links } = followLinks(program)
  // A venv's python is a link to another installation, and needs both.
  const places = [...links.map((link) => link.path), real].filter(isTrusted)
  const interpreter = interpreterOf(real)
  const next = interpreter === undefined ? undefined : findCommand(interpreter, '/', path)
  return [
    program,
    ...places.flatMap(installedWith),
    ...(next === undefined ? [] : installationOf(next, path, isTrusted, depth + 1)),
  ]
}

/** Returns the paths that were installed with a program such as `~/.nvm/versions/node/v24.0.0/bin/node`. They need not exist. */
export function installedWith(program: string): string[] {
  const prefix = dirname(dirname(program))
  if (SYSTEM_PREFIXES.includes(prefix)) return []
  const isProduct =
    /^(s?bin|shims)$/.test(basename(dirname(program))) && MARKS.some((mark) => existsSync(join(prefix, mark)))
  const go = [prefix, ...(isProduct ? [join(prefix, 'go')] : [])].find((root) => existsSync(join(root, 'pkg/tool')))
  return [
    ...programLibraries(program),
    ...(isProduct ? PARTS.split(' ').map((name) => join(prefix, name)) : []),
    ...(go === undefined ? [] : GO_PARTS.map((name) => join(go, name))),
  ]
}

/** Whether the directory is a Python virtual environment. */
export function isVenv(directory: string): boolean {
  return existsSync(join(directory, 'pyvenv.cfg'))
}
