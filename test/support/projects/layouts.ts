/* Ways to lay out a service, and mistakes in doing so. Each is one folder of a repository that ignores installed packages. */
import { mkdirSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { stringify } from 'yaml'
import { runChild } from '../../../src/platform/os/index.ts'
import { wheelOf } from '../../e2e/support/python-service.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { commitFolder } from '../git-repository.ts'

export interface Layout {
  files: Record<string, string>
  /** Targets by path, in place of `npm install`. */
  links?: Record<string, string>
  /** The service's folder among the files. */
  path?: string
  /** Its keys in `p2p.yaml`. */
  keys?: object
  /** The folder that gets a wheel of the package `tiny`, whose `VERSION` is 42. */
  wheelIn?: string
  /** Whether a `.venv` has that package. */
  hasEnvironment?: true
}

export interface Mistake extends Layout {
  message: string
  /** Set if a commit does not show it, because it is about files that git ignores. */
  isOnlyLocal?: true
}

const CREATE_ENVIRONMENT =
  'python3 -m venv --without-pip .venv && python3 -m pip --python .venv/bin/python3 install --no-index *.whl'

/** Writes and commits a project with a service for each row. */
export async function writeProject(folder: string, name: string, rows: Record<string, Layout>): Promise<void> {
  const services: Record<string, object> = {}
  for (const [key, { files, links = {}, path = '.', keys, wheelIn, hasEnvironment }] of Object.entries(rows)) {
    const top = join(folder, key)
    await writeFolder(top, files)
    for (const [link, target] of Object.entries(links)) {
      mkdirSync(dirname(join(top, link)), { recursive: true })
      symlinkSync(target, join(top, link))
    }
    if (wheelIn !== undefined) await wheelOf(join(top, wheelIn), '42')
    if (hasEnvironment) await runChild('sh', ['-c', CREATE_ENVIRONMENT], { cwd: top })
    services[key] = { path: join(key, path), 'healthy-for': '0s', ...keys }
  }

  await writeFolder(folder, { 'p2p.yaml': stringify({ name, services }), '.gitignore': 'node_modules\n.venv\n.p2p' })
  commitFolder(folder)
}

/** A service without a version, whose method `answer` returns the expression. */
export function answering(expression = '42', head = ''): string {
  return `import { defineService, method } from 'p2p-core/service'\n${head}
export default defineService({ name: 'oracle', description: '', methods: {
  answer: method({ description: '', public: true, handler: (_, { service }) => ${expression} }),
} })`
}

const PYTHON = 'from layers.service import *\nclass Run(BaseService):\n  pass\n'
const TINY_PYTHON = `import tiny\n${PYTHON}  @service_method(public=True)\n  def answer(self): return int(tiny.VERSION)\n`
const WHEEL = 'tiny-42-py3-none-any.whl'
const json = (value: object): string => JSON.stringify({ type: 'module', ...value })

/** An npm workspace whose service depends on the package `db`. */
function workspace(kind = 'dependencies', main = answering('answer', "import { answer } from 'db'")): Layout {
  return {
    path: 'apps/api',
    files: {
      'package.json': json({ workspaces: ['apps/*', 'packages/*'] }),
      'apps/api/package.json': json({ name: 'api', [kind]: { db: '*' } }),
      'apps/api/main.ts': main,
      'apps/api/migrate.js': "import 'db/migrate.js'",
      'packages/db/package.json': json({ name: 'db', version: '1.0.0', main: 'index.js' }),
      'packages/db/index.js': 'export const answer = 42',
      'packages/db/migrate.js': '',
    },
    links: { 'node_modules/db': '../packages/db' },
  }
}

export const LAYOUTS: Record<string, Layout> = {
  unversioned: { files: { 'main.ts': answering() } },
  built: {
    files: { 'main.ts': answering('service.config.days'), 'package.json': json({}) },
    keys: { build: { install: 'true' }, config: { days: 42 } },
  },
  shared: {
    path: 'api',
    files: {
      'api/main.ts': answering('answer', "import { answer } from '../answer.ts'"),
      'answer.ts': 'export const answer = 42',
    },
  },
  venv: { files: { 'main.py': TINY_PYTHON, 'requirements.txt': `./${WHEEL}` }, wheelIn: '.', hasEnvironment: true },
  sibling: {
    path: 'api',
    files: { 'api/main.py': TINY_PYTHON, 'api/requirements.txt': `../common/${WHEEL}`, 'common/README': '' },
    wheelIn: 'common',
    keys: { build: true },
  },
  // Nothing asks for a build, but a commit has no packages.
  installed: { ...workspace(), keys: { release: 'node migrate.js' } },
  tooled: { ...workspace('devDependencies', answering()), keys: { release: 'node migrate.js' } },
}

export const MISTAKES: Record<string, Mistake> = {
  release: {
    files: { 'api/main.ts': answering(), 'migrate.js': '' },
    path: 'api',
    keys: { release: 'node ../migrate.js' },
    message: '"../migrate.js" is named in "release", but is outside the folder that is deployed. Move it',
  },
  workspace: {
    ...workspace(),
    keys: { build: true, release: 'node ../../packages/db/migrate.js' },
    message: '"../../packages/db/migrate.js" is named in "release", but is outside the folder that is deployed',
  },
  command: {
    files: { 'worker/README': '', 'work.sh': 'sleep 3600' },
    path: 'worker',
    keys: { command: 'sh ../work.sh' },
    message: '"../work.sh" is named in "command"',
  },
  requirements: {
    files: { 'api/main.py': PYTHON, 'api/requirements.txt': '../common', 'common/pyproject.toml': '' },
    path: 'api',
    message: 'lists ../common, which is outside the service\'s folder. Set "build: true"',
  },
  excluded: {
    files: { 'main.ts': answering('1', "import './tools/seed.ts'"), 'tools/seed.ts': '' },
    keys: { files: ['!tools'] },
    message: '"main.ts" imports tools/seed.ts, which is not deployed',
  },
  ignored: {
    files: { 'main.ts': answering('1', "import './rates.ts'"), 'rates.ts': '', '.gitignore': 'rates.ts' },
    message: '"main.ts" imports rates.ts, which is not deployed',
    isOnlyLocal: true,
  },
  settings: {
    files: { 'main.py': `import settings\n${PYTHON}`, 'settings.py': '', '.gitignore': 'settings.py' },
    message: '"main.py" imports settings.py, which is not deployed',
    isOnlyLocal: true,
  },
  unlisted: {
    files: {
      'main.ts': answering('1', "import 'stray'"),
      'package.json': json({}),
      'node_modules/stray/index.js': '',
      'node_modules/stray/package.json': '{}',
    },
    keys: { build: true },
    message: '"main.ts" imports "stray", which a build does not install',
    isOnlyLocal: true,
  },
  version: {
    files: { 'main.ts': answering(), 'package.json': json({ version: 'next' }) },
    message: '"package.json" has an invalid version "next"',
  },
  link: {
    files: { 'api/main.ts': answering(), 'notes.txt': '' },
    links: { 'api/notes.txt': '../notes.txt' },
    path: 'api',
    message: '"notes.txt" is a symbolic link',
  },
  twins: {
    files: { 'main.ts': answering(), 'Data.json': '', 'data.json': '' },
    message: '"data.json"',
  },
  unbuildable: { files: { 'main.ts': answering() }, keys: { build: true }, message: 'has nothing to build' },
}
