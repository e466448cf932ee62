/* Builds a Python app as a program. The scripts travel with the source, so a node of any release can run them. */
import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { PYTHON_PACKAGES } from '../../service/index.ts'
import { has, statsOf } from '../detect/project.ts'
import { collectsStatic, MANAGER_PACKAGES, pythonInstallation } from '../python/installation.ts'
import { scriptFile } from '../python/script-file.ts'
import type { BuildSourceFiles } from './source-files.ts'
import { locked, type CommandSettings, type Toolchain } from './toolchain.ts'

const SETUP = '.p2p/setup'
const SCRIPTS = ['environment.py', 'p2p_runtime.py', 'run_pip.py', 'run_tool.py', 'sitecustomize.py']
const ENVIRONMENT = `python3 ${SETUP}/environment.py`
/** Ends a command if the previous build's packages were kept. */
const UNLESS_KEPT = `test -e ${PYTHON_PACKAGES}/installed && exit;`

export const python: Toolchain = (source, absolute, service = {}) => {
  const { folder } = source
  const installation = pythonInstallation(source, service)
  const { installer, dependencies, project, inputs, notes } = installation
  if (!installer) return undefined

  const { file, manager } = installer
  const plain = (line: string): BuildCommand => ({ line, folder })
  const installing = (line: string): BuildCommand =>
    manager ? locked(line, folder, file, `${manager} lock`) : plain(line)

  const install = [...dependencies.map((line) => `${UNLESS_KEPT} ${line}`), ...project].map(installing)
  const build = collectsStatic(source, absolute) ? [plain('python3 manage.py collectstatic --noinput')] : []
  if (!needsEnvironment(absolute, service)) return { notes, install, build }

  const files = new Map(SCRIPTS.map((name) => [name, scriptFile(`scripts/${name}`)]))
  files.set('tools', installation.managersAtRuntime.join(' '))
  if (inputs && service.install === undefined) files.set('inputs', hashOf(source, inputs))

  const tools = installation.managers.map((name) => `${ENVIRONMENT} tool ${name} ${MANAGER_PACKAGES[name]}`)
  return {
    notes,
    setup: [`${ENVIRONMENT} create`, ...tools].map(installation.withIndex).map(plain),
    install,
    build,
    finish: [plain(`${ENVIRONMENT} finish`)],
    files: Array.from(files, ([name, text]) => ({ path: posix.join(folder, SETUP, name), text })),
  }
}

/** The user's own installation may fill that folder itself, or skip the Python files of an app in another language. */
function needsEnvironment(absolute: string, { install }: CommandSettings): boolean {
  if (install === undefined) return true
  if (install === false || install.includes(PYTHON_PACKAGES)) return false

  const isOnlyPython = !['package.json', 'Gemfile', 'composer.json', 'go.mod'].some((file) => has(absolute, file))
  return isOnlyPython || /\b(pip3?|uv|poetry|pdm|pipenv)\b/.test(install)
}

function hashOf({ root, paths }: BuildSourceFiles, inputs: readonly string[]): string {
  const files = paths.filter((path) => inputs.some((top) => isAtOrBelow(path, top)) && statsOf(root, path)?.isFile())
  const hashes = files.map((path) => [path, hash('sha256', readFileSync(join(root, path)))])
  return hash('sha256', JSON.stringify(hashes))
}
