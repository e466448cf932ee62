import assert from 'node:assert/strict'
import { realpathSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { secretArgumentWarnings } from '../../../src/builds/dockerfile/secret-arguments.ts'
import { instructionsOf } from '../../../src/builds/dockerfile/syntax.ts'
import { generateDockerfile } from '../../../src/builds/languages/generate-dockerfile.ts'
import type { TemplateSettings } from '../../../src/builds/languages/template.ts'
import { pythonInstallation } from '../../../src/builds/python/installation.ts'
import { uvWorkspaceApps } from '../../../src/builds/python/workspace-apps.ts'
import { findSource } from '../../../src/builds/tool/source-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

type Files = Record<string, string>

const REPOSITORY = { 'p2p.yaml': '', 'api/app.py': 'app = Flask(__name__)', 'lib/a.py': '', 'other/a.py': '' }
const LISTS = ['requirements.txt', 'uv.lock', 'poetry.lock', 'pdm.lock', 'Pipfile.lock']

async function apiWith(t: TestContext, files: Files): Promise<string> {
  const root = realpathSync(temporaryDirectory(t))
  await writeFolder(root, { ...REPOSITORY, ...files })
  return join(root, 'api')
}

function dockerfileOf(folder: string, settings: Partial<TemplateSettings>): ReturnType<typeof generateDockerfile> {
  return generateDockerfile(folder, 'python', { variables: [], secrets: [], volumes: [], ...settings })
}

test('the dependencies are installed from their lists and local packages, without the code of the app', async (t) => {
  const workspace = { 'pyproject.toml': '[tool.uv.workspace]\nmembers = ["*"]', 'uv.lock': '' }
  const cases: [Files, inputs: string | undefined][] = [
    [{ 'api/requirements.txt': '-e .\nflask # ../other\n-e git+https://example.com/a' }, 'requirements.txt'],
    [{ 'api/requirements.txt': '-r ../a.txt', 'a.txt': '-r a.txt\n-e ../lib[x]' }, 'a.txt api/requirements.txt lib'],
    [{ 'api/requirements.txt': '--no-index -f wheels', 'api/wheels/a.whl': '' }, 'requirements.txt wheels'],
    [{ 'api/poetry.lock': 'type = "directory"\nurl = "../lib"' }, 'api/poetry.lock lib'],
    [{ 'api/pdm.lock': 'path = "../lib"' }, 'api/pdm.lock lib'],
    [{ 'api/Pipfile.lock': '{"a": {"path": "../lib"}, "b": {"path": "."}}' }, 'api/Pipfile.lock lib'],
    [{ ...workspace, 'api/pyproject.toml': '[project]' }, 'api/pyproject.toml pyproject.toml uv.lock'],
    [{ 'api/requirements.txt': '-e ..' }, undefined],
    [{ 'api/requirements.txt': '-r ${STAGE}.txt' }, undefined],
  ]

  for (const [files, expected] of cases) {
    const source = await findSource(await apiWith(t, files))
    assert.equal(pythonInstallation(source, {}).inputs?.join(' '), expected)
  }
})

test("a uv workspace's apps are found, and get its version of Python", async (t) => {
  const members = { 'api/pyproject.toml': '[project]', 'lib/pyproject.toml': '[project]' }
  const root = { 'pyproject.toml': '[tool.uv.workspace]\nmembers = ["*"]', '.python-version': '3.12' }
  const folder = await apiWith(t, { ...root, ...members })

  assert.deepEqual(uvWorkspaceApps(join(folder, '..')), ['api'])
  assert.match((await dockerfileOf(folder, {})).text, /^FROM python:3\.12\n/)
})

test('a server with a volume and its worker share an installation that precedes their code', async (t) => {
  for (const list of LISTS) {
    const folder = await apiWith(t, { [`api/${list}`]: '' })
    const services = [{ volumes: ['media', '/data/a'] }, { start: 'celery worker' }]
    const files = await Promise.all(services.map((each) => dockerfileOf(folder, each)))
    const [ofWeb = '', ofWorker] = files.map(({ text }) => text.split('COPY --chown=app:app . .')[0])

    assert.equal(ofWeb, ofWorker)
    assert.match(ofWeb, /pip install .*-r |uv sync/)
  }
})

test('a service gets the package managers that its commands and their scripts call', async (t) => {
  const files = { 'api/uv.lock': '', 'api/bin/migrate': '# Not pdm run\npoetry run alembic upgrade head' }
  const source = await findSource(await apiWith(t, files))
  const { managers, managersAtRuntime } = pythonInstallation(source, {
    start: 'pipenv run a',
    release: './bin/migrate',
  })

  assert.deepEqual(managers, ['uv', 'poetry', 'pipenv'])
  assert.deepEqual(managersAtRuntime, ['poetry', 'pipenv'])
})

test('each step that downloads gets the CA and its own secret, which is never an argument', async (t) => {
  const secrets = ['PIP_INDEX_URL', 'APT_MIRROR']
  const settings = { env: { PIP_CERT: 'ca.pem' }, variables: ['PIP_CERT', ...secrets], secrets, packages: ['ffmpeg'] }

  for (const list of LISTS) {
    const { text } = await dockerfileOf(await apiWith(t, { [`api/${list}`]: '', 'api/ca.pem': '' }), settings)
    const downloads = instructionsOf(text).filter((step) => /apt-get|pip install|uv sync/.test(step.text))
    for (const step of downloads) {
      assert.match(step.text, /secrets\/APT_MIRROR.*build-ca\/env/)
      assert.equal(step.text.includes('secrets/PIP_INDEX_URL'), !step.text.includes('apt-get'))
    }
    assert.doesNotMatch(text, /^ARG .*(PIP_INDEX_URL|APT_MIRROR)/m)
  }

  const { notes } = await dockerfileOf(await apiWith(t, {}), settings)
  assert.match(notes.join(), /PIP_CERT in "build.env" names a file that the build does not get/)
})

test('a secret that a Dockerfile takes only as an argument is named', () => {
  const dockerfile = 'FROM a\nARG NPM_TOKEN PIP_TOKEN="" OTHER\nRUN --mount=id=npm-token,type=secret npm ci'
  const warnings = secretArgumentWarnings(dockerfile, ['NPM_TOKEN', 'PIP_TOKEN', 'UNUSED'])

  assert.match(warnings.join('\n'), /^"ARG PIP_TOKEN" does not get .*id=PIP_TOKEN.*$/)
})
