/* The commands that install and build each kind of project. The package managers do the work. */
import { basename, join, posix } from 'node:path'
import { PYTHON_PACKAGES } from '../../service/index.ts'
import { readPackageJson } from '../archive/installed-packages.ts'
import type { BuildCommand } from '../contract/build.ts'
import { has, isRunnable, names, text } from '../detect/project.ts'
import { pythonApp } from '../detect/python-apps.ts'
import { installationInputs, type Source, workspaceNeeds } from './source-files.ts'

export interface BuildCommands {
  install: BuildCommand[]
  build: BuildCommand[]
}

/** @returns undefined if the service does not use this toolchain */
type Toolchain = (source: Source, absolute: string) => BuildCommands | undefined

function locked(line: string, folder: string, file: string, command: string): BuildCommand {
  return { line, folder, advice: `If ${file} is out of date, run "${command}" and commit it` }
}

const composer: Toolchain = ({ folder }, absolute) => {
  if (!has(absolute, 'composer.json')) return undefined
  const line = 'composer install --no-dev --no-interaction --optimize-autoloader'
  return { install: [locked(line, folder, 'composer.lock', 'composer update --lock')], build: [] }
}

const bundler: Toolchain = ({ folder }, absolute) => {
  if (!has(absolute, 'Gemfile')) return undefined
  const mode = has(absolute, 'Gemfile.lock') ? 'deployment true' : 'path vendor/bundle'
  const line = `bundle config set --local ${mode} && bundle config set --local without development:test && bundle install`
  const assets = 'RAILS_ENV=production SECRET_KEY_BASE_DUMMY=1 ruby bin/rails assets:precompile'
  const hasAssets = has(absolute, 'bin/rails') && /\b(propshaft|sprockets)\b/.test(text(absolute, 'Gemfile.lock'))
  return {
    install: [locked(line, folder, 'Gemfile.lock', 'bundle install')],
    build: hasAssets ? [{ line: assets, folder }] : [],
  }
}

/** A virtual environment cannot move, so the packages go into a plain folder. */
const python: Toolchain = ({ folder, paths }, absolute) => {
  const hasUv = has(absolute, 'uv.lock')
  const isPackage = /^\[(project|tool\.poetry)\]/m.test(text(absolute, 'pyproject.toml'))
  const wanted = has(absolute, 'requirements.txt') ? '-r requirements.txt' : isPackage ? '.' : undefined
  if (!hasUv && wanted === undefined) return undefined
  const pip = `${hasUv ? 'uv pip install' : 'python3 -m pip install'} --target ${PYTHON_PACKAGES}`
  const exported = 'uv export --quiet --locked --no-dev --no-editable --no-hashes -o "$TMPDIR/requirements.txt"'
  const install = [
    hasUv
      ? locked(`${exported} && ${pip} -r "$TMPDIR/requirements.txt"`, folder, 'uv.lock', 'uv lock')
      : { line: `${pip} ${wanted}`, folder },
  ]
  const app = pythonApp(absolute)
  const server = isRunnable(app) && !has(absolute, 'Procfile') ? app.exec.command : ''
  const listed = ['requirements.txt', 'pyproject.toml'].map((name) => text(absolute, name)).join('\n')
  if (/^(gunicorn|uvicorn)$/.test(server) && !listed.toLowerCase().includes(server))
    install.push({ line: `command -v ${server} || ${pip} --upgrade ${server}`, folder })
  const own = paths.map((path) => posix.relative(folder, path))
  const collects =
    has(absolute, 'manage.py') &&
    own.some((path) => /settings.*\.py$/.test(path) && /^\s*STATIC_ROOT\b/m.test(text(absolute, path)))
  const advice = 'If the settings read a secret, list it in "build.secrets"'
  return { install, build: collects ? [{ line: 'python3 manage.py collectstatic --noinput', folder, advice }] : [] }
}

const javascript: Toolchain = (source, absolute) => {
  if (!has(absolute, 'package.json')) return undefined
  const { root } = source
  const { manager, install } = packageManager(root)
  const built = workspaceNeeds(source).filter((folder) => readPackageJson(join(root, folder)).scripts?.['build'])
  const inputs = installationInputs(source)
  return {
    install: install.map((command) => ({ ...command, inputs })),
    build: built.map((folder) => ({ line: `${manager} run build`, folder })),
  }
}

/** Development packages are installed whatever NODE_ENV says, because builds need them. */
function packageManager(root: string): { manager: string; install: BuildCommand[] } {
  const [, named, version] = /^(\w+)@(\d[\w.-]*)/.exec(String(readPackageJson(root).packageManager)) ?? []
  const uses = (manager: string, ...files: string[]): boolean =>
    named === undefined ? files.some((file) => has(root, file)) : named === manager
  const using = (manager: string, from: string, file: string, options: string, frozen: string) => {
    const line = `${manager} install ${options} ${has(root, file) ? frozen : ''}`.replaceAll(/ +/g, ' ').trim()
    const fetch = `npm install --global --force --prefix "$HOME/.local" ${from}`
    const install = [
      { line: `${manager} --version 2>/dev/null | grep '^${from.replace(/.*@/, '')}' || ${fetch}`, folder: '' },
      locked(line, '', file, `${manager} install`),
    ]
    return { manager, install }
  }
  if (uses('pnpm', 'pnpm-lock.yaml', 'pnpm-workspace.yaml')) {
    const major = { 5: '7', 6: '8' }[/^lockfileVersion: '?(\d+)/.exec(text(root, 'pnpm-lock.yaml'))?.[1] ?? ''] ?? '10'
    return using('pnpm', `pnpm@${version ?? major}`, 'pnpm-lock.yaml', '--prod=false', '--frozen-lockfile')
  }
  if (uses('yarn', 'yarn.lock')) {
    const isClassic = version?.startsWith('1.') ?? !text(root, 'yarn.lock').includes('__metadata:')
    return isClassic
      ? using('yarn', `yarn@${version ?? 1}`, 'yarn.lock', '--production=false', '--frozen-lockfile')
      : using('yarn', `@yarnpkg/cli-dist@${version ?? 4}`, 'yarn.lock', '', '--immutable')
  }
  const lock = ['npm-shrinkwrap.json', 'package-lock.json'].find((file) => has(root, file))
  const line = `npm ${lock ? 'ci' : 'install'} --include=dev --no-audit --no-fund`
  return { manager: 'npm', install: [lock ? locked(line, '', lock, 'npm install') : { line, folder: '' }] }
}

const go: Toolchain = ({ folder }, absolute) => {
  const module = /^module\s+([\w./~-]+)/m.exec(text(absolute, 'go.mod'))?.[1]
  if (module === undefined || names(absolute, '.').some((file) => file.startsWith('hugo.'))) return undefined
  const name = basename(module.replace(/\/v\d+$/, ''))
  const commands = names(absolute, 'cmd').filter((each) => /^[\w.-]+$/.test(each))
  const main = commands.length === 1 ? commands[0] : commands.find((each) => each === name)
  const source = has(absolute, 'main.go') || main === undefined ? '.' : `./cmd/${main}`
  const line = `CGO_ENABLED=\${CGO_ENABLED:-0} go build -trimpath -o bin/${name} ${source}`
  return { install: [], build: [locked(line, folder, 'go.sum', 'go mod tidy')] }
}

/** Assets are built before the frameworks that collect or embed them. */
const TOOLCHAINS = [composer, javascript, bundler, python, go]

/** Returns the commands that a service's files call for. */
export function buildCommands(source: Source): BuildCommands {
  const found = TOOLCHAINS.flatMap((toolchain) => toolchain(source, join(source.root, source.folder)) ?? [])
  return { install: found.flatMap(({ install }) => install), build: found.flatMap(({ build }) => build) }
}
