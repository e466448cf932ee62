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
  // On a node that runs as root, Composer would skip the project's plugins.
  const line = 'COMPOSER_ALLOW_SUPERUSER=1 composer install --no-dev --no-interaction --optimize-autoloader'
  return { install: [locked(line, folder, 'composer.lock', 'composer update --lock')], build: [] }
}

const bundler: Toolchain = ({ folder }, absolute) => {
  if (!has(absolute, 'Gemfile')) return undefined
  const mode = has(absolute, 'Gemfile.lock') ? 'deployment true' : 'path vendor/bundle'
  const line = `bundle config set --local ${mode} && bundle config set --local without development:test && bundle install`
  // Rails does not boot without a key, although assets need none. Versions before 7.1 ignore SECRET_KEY_BASE_DUMMY.
  const assets = `RAILS_ENV=production SECRET_KEY_BASE_DUMMY=1 SECRET_KEY_BASE=\${SECRET_KEY_BASE:-unused} ruby bin/rails assets:precompile`
  // Before version 7, Rails depends on Sprockets even if the app does not load it.
  const hasAssets =
    has(absolute, 'bin/rails') &&
    /\b(propshaft|sprockets)\b/.test(text(absolute, 'Gemfile') + text(absolute, 'Gemfile.lock')) &&
    !/^# *require .sprockets\/railtie/m.test(text(absolute, 'config/application.rb'))
  return {
    install: [locked(line, folder, 'Gemfile.lock', 'bundle install')],
    build: hasAssets ? [{ line: assets, folder }] : [],
  }
}

/** Returns pip's arguments. An app that is not a package, which pip would fail to build, needs only its dependencies. */
function pipRequirements(absolute: string): string | undefined {
  if (has(absolute, 'requirements.txt')) return '-r requirements.txt'
  const file = text(absolute, 'pyproject.toml')
  if (!/^\[(project|tool\.poetry)\]/m.test(file)) return undefined
  const isPackage = (/^\[build-system\]/m.test(file) || has(absolute, 'src')) && !/^package-mode *= *false/m.test(file)
  const project = file.split(/^(?=\[)/m).find((table) => table.startsWith('[project]')) ?? ''
  const list = /^dependencies *= *\[((?:[\s,]|#.*\n|"[^"\\]*"|'[^']*')*)\]/m.exec(project)?.[1]
  if (isPackage || list === undefined) return '.'
  const wanted = (list.match(/#.*|"[^"]*"|'[^']*'/g) ?? []).filter((each) => !each.startsWith('#'))
  return wanted.map((each) => `'${each.slice(1, -1).replaceAll("'", '"')}'`).join(' ') || '-r /dev/null'
}

/** A virtual environment cannot move, so the packages go into a plain folder. */
const python: Toolchain = ({ folder, paths }, absolute) => {
  const hasUv = has(absolute, 'uv.lock')
  const wanted = pipRequirements(absolute)
  if (!hasUv && wanted === undefined) return undefined
  // The service runs with the node's Python, so uv must not choose or download another.
  const ofNode = '--python "$(command -v python3)"'
  const pip = `${hasUv ? `uv pip install ${ofNode}` : 'python3 -m pip install --no-compile'} --target ${PYTHON_PACKAGES}`
  const exported = `uv export ${ofNode} --quiet --locked --no-dev --no-editable --no-hashes -o "$TMPDIR/requirements.txt"`
  const install = hasUv
    ? [
        { line: 'command -v uv || python3 -m pip install --target "$HOME/.local" uv', folder },
        locked(`${exported} && ${pip} -r "$TMPDIR/requirements.txt"`, folder, 'uv.lock', 'uv lock'),
      ]
    : [{ line: `${pip} ${wanted}`, folder }]
  const app = pythonApp(absolute)
  const server = isRunnable(app) && !has(absolute, 'Procfile') ? app.exec.command : ''
  const listed = ['requirements.txt', 'pyproject.toml'].map((name) => text(absolute, name)).join('\n')
  if (/^(gunicorn|uvicorn)$/.test(server) && !listed.toLowerCase().includes(server))
    install.push({ line: `command -v ${server} || ${pip} --upgrade ${server}`, folder })
  // Bytecode with timestamps would differ in every build, and be invalid once it is unpacked. Like pip, skip files that do not compile.
  install.push({
    line: `python3 -m compileall -qq --invalidation-mode checked-hash ${PYTHON_PACKAGES} || true`,
    folder,
  })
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
  const { packageManager: exact, devEngines: { packageManager: engine } = {} } = readPackageJson(root)
  const [, named, version] =
    /^(\w+)@[\^~]?(\d[\d.]*\d(?:-[\w.-]+)?|\d)/.exec(exact ?? `${engine?.name}@${engine?.version}`) ?? []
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
    if (isClassic) return using('yarn', `yarn@${version ?? 1}`, 'yarn.lock', '--production=false', '--frozen-lockfile')
    const major = { 4: '2', 5: '3', 6: '3' }[/^ {2}version: (\d+)$/m.exec(text(root, 'yarn.lock'))?.[1] ?? ''] ?? '4'
    const berry = using('yarn', `@yarnpkg/cli-dist@${version ?? major}`, 'yarn.lock', '', '--immutable')
    // With Plug'n'Play, the service would need Yarn and the builder's cache.
    if (!/^nodeLinker: *["']?(node-modules|pnpm)/m.test(text(root, '.yarnrc.yml')))
      berry.install.splice(1, 0, { line: 'yarn config set nodeLinker node-modules', folder: '' })
    return berry
  }
  const lock = ['npm-shrinkwrap.json', 'package-lock.json'].find((file) => has(root, file))
  const line = `npm ${lock ? 'ci' : 'install'} --include=dev --no-audit --no-fund`
  return { manager: 'npm', install: [lock ? locked(line, '', lock, 'npm install') : { line, folder: '' }] }
}

const go: Toolchain = ({ folder, paths }, absolute) => {
  const module = /^module\s+([\w./~-]+)/m.exec(text(absolute, 'go.mod'))?.[1]
  if (module === undefined || names(absolute, '.').some((file) => file.startsWith('hugo.'))) return undefined
  const name = basename(module.replace(/\/v\d+$/, ''))
  const isMain = (source: string): boolean => /^func main\(/m.test(source) && !/^\/\/go:build .*ignore/m.test(source)
  const programs = paths
    .map((path) => posix.relative(folder, path))
    .filter((path) => /^((cmd\/)?\w[\w.-]*\/)?[^/]+\.go$/.test(path) && isMain(text(absolute, path)))
    .map((path) => posix.dirname(path))
  const usual = [name, 'server', 'web', 'api', 'app'].flatMap((each) => [`cmd/${each}`, each])
  const main =
    ['.', ...usual].find((each) => programs.includes(each)) ?? (programs.length === 1 ? programs[0] : undefined)
  // The other programs in cmd may be workers or migrations.
  const others = programs.filter((each) => each !== main && each.startsWith('cmd/') && basename(each) !== name)
  const build = (output: string, from: string): BuildCommand => {
    const line = `CGO_ENABLED=\${CGO_ENABLED:-0} go build -trimpath -o bin/${output} ${from === '.' ? '.' : `./${from}`}`
    return locked(line, folder, 'go.sum', 'go mod tidy')
  }
  const server = main === undefined && others.length > 0 ? [] : [build(name, main ?? '.')]
  return { install: [], build: [...server, ...others.map((each) => build(basename(each), each))] }
}

/** Assets are built before the frameworks that collect or embed them. */
const TOOLCHAINS = [composer, javascript, bundler, python, go]

/** Returns the commands that a service's files call for. */
export function buildCommands(source: Source): BuildCommands {
  const found = TOOLCHAINS.flatMap((toolchain) => toolchain(source, join(source.root, source.folder)) ?? [])
  return { install: found.flatMap(({ install }) => install), build: found.flatMap(({ build }) => build) }
}
