import { posix } from 'node:path'
import { PYTHON_PACKAGES } from '../../service/index.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { requirementsFile } from '../detect/dependencies.ts'
import { has, isRunnable, text } from '../detect/project.ts'
import { pythonApp } from '../detect/python-apps.ts'
import { settingOf } from '../detect/settings-files.ts'
import type { BuildSourceFiles } from './source-files.ts'
import { locked, type Toolchain, unusedLocks } from './toolchain.ts'

const EXPORTED = '"$TMPDIR/requirements.txt"'

/** The tools that turn their lock files into requirements for pip. Each fails if its file is out of date. */
const EXPORTERS = [
  {
    file: 'poetry.lock',
    tool: 'poetry',
    packages: "'poetry>=2,<3' poetry-plugin-export",
    calls: (output: string) => [`export --without-hashes --with-credentials -o ${output}`],
  },
  {
    file: 'pdm.lock',
    tool: 'pdm',
    packages: "'pdm>=2,<3'",
    calls: (output: string) => ['lock --check', `export --prod --without-hashes -o ${output}`],
  },
  {
    file: 'Pipfile.lock',
    tool: 'pipenv',
    packages: 'pipenv',
    calls: (output: string) => ['verify', `requirements >${output}`],
  },
]

function exportCommands({ file, tool, packages, calls }: (typeof EXPORTERS)[number], folder: string): BuildCommand[] {
  const place = `"$HOME/${tool}-$(python3 -V | cut -c8-)"`
  const line = `export PYTHONPATH=${place} PDM_USE_VENV=0; ${calls(EXPORTED)
    .map((call) => `python3 -m ${tool} ${call}`)
    .join(' && ')}`
  return [
    { line: `test -d ${place} || python3 -m pip install --quiet --target ${place} ${packages}`, folder },
    locked(line, folder, file, `${tool} lock`),
  ]
}

/** Whether the project itself has to be installed. Poetry declares a build system even for a folder of scripts, which it cannot build. */
export function hasOwnPackage(absolute: string): boolean {
  const setting = (path: string): unknown => settingOf(absolute, 'pyproject.toml', path)
  const name = setting('project.name') ?? setting('tool.poetry.name')
  if (
    typeof name !== 'string' ||
    setting('tool.poetry.package-mode') === false ||
    setting('tool.pdm.distribution') === false
  )
    return false
  const module = name.toLowerCase().replaceAll(/[-.]/g, '_')
  const hasCode =
    setting('tool.poetry.packages') !== undefined ||
    [module, `${module}.py`, `src/${module}`].some((path) => has(absolute, path))
  return hasCode && setting('build-system') !== undefined
}

/** Returns pip's arguments. An app that is not a package, which pip would fail to build, needs only its dependencies. */
function pipRequirements(absolute: string): string | undefined {
  if (has(absolute, 'requirements.txt')) return '-r requirements.txt'
  const file = text(absolute, 'pyproject.toml')
  const listed = requirementsFile(absolute)
  if (!/^\[(project|tool\.poetry)\]/m.test(file)) return listed && `-r ${listed}`
  const isPackage = (/^\[build-system\]/m.test(file) || has(absolute, 'src')) && !/^package-mode *= *false/m.test(file)
  const wanted = settingOf(absolute, 'pyproject.toml', 'project.dependencies')
  if (isPackage || !Array.isArray(wanted)) return '.'
  return wanted.map((each) => `'${String(each).replaceAll("'", '"')}'`).join(' ') || '-r /dev/null'
}

/** Decides which of a project's files its installation follows. */
export function pythonInstallation(absolute: string) {
  const hasUv = has(absolute, 'uv.lock')
  const wanted = pipRequirements(absolute)
  const preferred = ['uv.lock', 'requirements.txt'].find((file) => has(absolute, file))
  // Without Pipfile.lock, Pipenv fails and asks for it.
  const exporter = preferred
    ? undefined
    : EXPORTERS.find(
        ({ file, tool }) =>
          has(absolute, file) || (tool === 'pipenv' && wanted === undefined && has(absolute, 'Pipfile')),
      )
  const notes = unusedLocks(
    absolute,
    [...EXPORTERS.map(({ file }) => file), 'pylock.toml'],
    preferred ?? exporter?.file ?? 'pyproject.toml',
  )
  return { hasUv, exporter, wanted, notes }
}

export function collectsStatic({ folder, paths }: BuildSourceFiles, absolute: string): boolean {
  const own = paths.map((path) => posix.relative(folder, path))
  return (
    has(absolute, 'manage.py') &&
    own.some((path) => /settings.*\.py$/.test(path) && /^\s*STATIC_ROOT\b/m.test(text(absolute, path)))
  )
}

/** A virtual environment cannot move, so the packages go into a plain folder. */
export const python: Toolchain = (source, absolute) => {
  const { folder } = source
  const { hasUv, exporter, wanted, notes } = pythonInstallation(absolute)
  if (!hasUv && !exporter && wanted === undefined) return undefined
  // The service runs with the node's Python, so uv must not choose or download another.
  const ofNode = '--python "$(command -v python3)"'
  const pip = `${hasUv ? `uv pip install ${ofNode}` : 'python3 -m pip install --no-compile'} --target ${PYTHON_PACKAGES}`
  const exported = `uv export ${ofNode} --quiet --locked --no-dev --no-editable --no-hashes -o ${EXPORTED}`
  const install = hasUv
    ? [
        { line: 'command -v uv || python3 -m pip install --target "$HOME/.local" uv', folder },
        locked(`${exported} && ${pip} -r ${EXPORTED}`, folder, 'uv.lock', 'uv lock'),
      ]
    : exporter
      ? [
          ...exportCommands(exporter, folder),
          { line: `${pip} --no-deps -r ${EXPORTED}${hasOwnPackage(absolute) ? ' .' : ''}`, folder },
        ]
      : [{ line: `${pip} ${wanted}`, folder }]
  const app = pythonApp(absolute)
  const server = isRunnable(app) && !has(absolute, 'Procfile') ? app.exec.command : ''
  const listed = ['requirements.txt', 'pyproject.toml', 'Pipfile'].map((name) => text(absolute, name)).join('\n')
  // pip would replace the whole of bin, and with it the other packages' commands.
  const keepingCommands = `mkdir -p ${PYTHON_PACKAGES}/bin && mv ${PYTHON_PACKAGES}/bin "$TMPDIR" && trap 'cp -R "$TMPDIR/bin" ${PYTHON_PACKAGES}' EXIT`
  if (/^(gunicorn|uvicorn)$/.test(server) && !listed.toLowerCase().includes(server))
    install.push({ line: `command -v ${server} && exit; ${keepingCommands} && ${pip} ${server}`, folder })
  // Bytecode with timestamps would differ in every build, and be invalid once it is unpacked. Like pip, skip files that do not compile.
  install.push({
    line: `python3 -m compileall -qq --invalidation-mode checked-hash ${PYTHON_PACKAGES} || true`,
    folder,
  })
  return {
    notes,
    install,
    build: collectsStatic(source, absolute) ? [{ line: 'python3 manage.py collectstatic --noinput', folder }] : [],
  }
}
