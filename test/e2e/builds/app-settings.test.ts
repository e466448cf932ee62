/* Asks real Django and Flask apps for their settings. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test, type TestContext } from 'node:test'
import { downloadedPackages } from '../../../scripts/parts.ts'
import { askApp, type ProbeRunner, probeScript } from '../../../src/builds/agent/run-probe.ts'
import type { AppAnswers } from '../../../src/builds/contract/probe.ts'
import { appEntry } from '../../../src/builds/detect/app-entry.ts'
import { scriptFile } from '../../../src/builds/python/script-file.ts'
import { systemClock } from '../../../src/platform/system-clock.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'

type Strings = Record<string, string>

const PYTHON = '/usr/bin/python3'
const skip = (isLeftOut('django wheels') || isLeftOut('flask')) && 'the wheels are not downloaded'
const packages = mkdtempSync(join(tmpdir(), 'p2p-packages-'))

const FLASK_APP = `import os, flask, flask_sqlalchemy
def create_app():
    app = flask.Flask(__name__)
    app.secret_key = os.getenv("SECRET_KEY", "in the source")
    is_production = os.getenv("FLASK_CONFIG") == "production"
    app.config["SQLALCHEMY_DATABASE_URI"] = os.environ["DATABASE_URL"] if is_production else "sqlite:///dev.db"
    app.config["UPLOAD_FOLDER"] = os.path.join(app.root_path, "uploads")
    db = flask_sqlalchemy.SQLAlchemy(app)
    with app.app_context():
        db.create_all()
    print(app.secret_key)
    return app
`

before(async () => {
  if (skip) return
  const links = (['new-django', 'flask'] as const).map((app) => `--find-links=${downloadedPackages(app)}/python`)
  const options = ['--quiet', '--no-index', '--no-compile', ...links, '--target', packages]
  execFileSync(PYTHON, ['-m', 'pip', 'install', ...options, 'django', 'flask-sqlalchemy'])
  await writeFolder(packages, {
    'p2p_runtime.py': scriptFile('scripts/p2p_runtime.py'),
    'sitecustomize.py': 'import p2p_runtime',
  })
})
after(() => rmSync(packages, { recursive: true }))

function python(t: TestContext, cwd: string, args: string[], env: Strings = {}): string {
  const all = { ...env, PYTHONPATH: packages, TMPDIR: temporaryDirectory(t) }
  const { stdout, stderr } = spawnSync(PYTHON, args, { cwd, env: all, encoding: 'utf8' })
  return stdout + stderr
}

function ask(t: TestContext, folder: string, env: Strings = {}, timeoutMs = 300_000): Promise<AppAnswers> {
  const entry = appEntry(folder)
  assert.ok(entry)

  const run: ProbeRunner = async (request, onOutput) =>
    onOutput(python(t, folder, ['-c', probeScript(request, { copiedRoot: folder, timeoutMs })]))
  return askApp(systemClock, { ...entry, env, mounts: [] }, run, t.signal)
}

async function flaskApp(t: TestContext, code: string, target = 'app:app'): Promise<string> {
  const folder = realpathSync(temporaryDirectory(t))
  const Procfile = `web: gunicorn -b localhost:8000 "${target}"`
  await writeFolder(folder, { 'requirements.txt': 'flask', 'app.py': code, Procfile })
  return folder
}

function newDjangoProject(t: TestContext): string {
  const folder = realpathSync(temporaryDirectory(t))
  assert.equal(python(t, folder, ['-m', 'django', 'startproject', 'shop', '.']), '')
  return folder
}

test('Flask reports the settings that it has selected, and its folder stays unchanged', { skip }, async (t) => {
  const folder = await flaskApp(t, FLASK_APP, 'app:create_app()')
  const env = { DATABASE_URL: 'sqlite:///{volume:data}/app.db' }

  assert.deepEqual(await ask(t, folder, env), {
    folder,
    databases: [{ kind: 'sqlite', path: 'instance/dev.db' }],
    uploads: [{ setting: 'UPLOAD_FOLDER', path: 'uploads' }],
    key: 'constant',
    isDebug: false,
    hosts: null,
    selectors: ['FLASK_CONFIG'],
  })
  assert.partialDeepStrictEqual(await ask(t, folder, { ...env, FLASK_CONFIG: 'production', SECRET_KEY: 'x1' }), {
    databases: [{ kind: 'sqlite', path: '{volume:data}/app.db' }],
    key: 'set',
  })
  assert.deepEqual(readdirSync(folder).sort(), ['Procfile', 'app.py', 'requirements.txt'])
})

test('an app that hangs, exits or fails is unknown, and its message is not repeated', { skip }, async (t) => {
  const reasons = {
    'import os; os._exit(3)': 'it exited while loading',
    'raise ValueError("a password")': 'it raised ValueError in app.py:1',
    'import os; os.environ["MAIL_KEY"]': 'it raised KeyError for MAIL_KEY in app.py:1',
  }
  for (const [code, unknown] of Object.entries(reasons))
    assert.deepEqual(await ask(t, await flaskApp(t, code)), { unknown })

  const hanging = await flaskApp(t, 'import time; time.sleep(1e6)')
  assert.deepEqual(await ask(t, hanging, {}, 1_000), { unknown: 'it had not loaded after 1 s' })
})

test('a new Django project reports its settings for development, until overrides replace them', { skip }, async (t) => {
  const folder = newDjangoProject(t)
  const databases = [{ kind: 'sqlite', path: 'db.sqlite3' }]
  assert.partialDeepStrictEqual(await ask(t, folder), { databases, key: 'constant', isDebug: true })

  await writeFolder(folder, { 'shop/prod.py': 'from .settings import *\ndel SECRET_KEY\nMEDIA_URL = "media/"' })
  const production = { DJANGO_SETTINGS_MODULE: 'shop.prod' }
  assert.partialDeepStrictEqual(await ask(t, folder, production), { key: 'missing' })

  const overridden = await ask(t, folder, {
    ...production,
    DJANGO_OVERRIDE_SECRET_KEY: 'x1',
    DJANGO_OVERRIDE_DEBUG: 'false',
    DJANGO_OVERRIDE_ALLOWED_HOSTS: 'a.example, b.example',
    DJANGO_OVERRIDE_MEDIA_ROOT: '{volume:media}',
  })
  assert.partialDeepStrictEqual(overridden, {
    key: 'set',
    isDebug: false,
    hosts: ['a.example', 'b.example'],
    uploads: [{ path: '{volume:media}', url: '/media/', isRouted: false }],
  })
})

test('with the override, Django serves its static files without DEBUG, and no other file', { skip }, (t) => {
  const paths = ['admin/css/base.css', 'admin/', 'missing.css', '../sites.py']
  const script = `from django.test import Client
print("codes", *[c.get("/static/" + p).status_code for c in [Client()] for p in ${JSON.stringify(paths)}])`
  const output = python(t, newDjangoProject(t), ['manage.py', 'shell', '-c', script], {
    DJANGO_OVERRIDE_DEBUG: 'false',
    DJANGO_OVERRIDE_ALLOWED_HOSTS: 'testserver',
    DJANGO_OVERRIDE_SERVE_STATIC: 'true',
  })
  assert.match(output, /codes 200 404 404 400/)
})
