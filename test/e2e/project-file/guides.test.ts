/*
 * Deploys the p2p.yaml of docs/guides/projects.md, and runs the commands of the guides that build on it as they appear on their pages. With
 * P2P_GUIDES_OUTPUT=1 it prints their output, from which the pages' output blocks are copied. Only `bash` blocks are run, so a command that would
 * end the walk, such as deleting the project, is in an `sh` block.
 */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { parse, stringify } from 'yaml'
import { findCommand } from '../../../src/runtime/processes/system-tools.ts'
import { codeIn } from '../../support/markdown-code.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, makeHome, P2P } from '../support/node-process.ts'
import { useWheels } from '../support/django-wheels.ts'
import { isLeftOut } from '../support/left-out.ts'

const SECRET = 'typed-at-the-prompt'

const APP = {
  'shop/settings.py': `import os, dj_database_url
SECRET_KEY = os.environ['SECRET_KEY']
DATABASES = {'default': dj_database_url.config()}
ALLOWED_HOSTS = ['.shop.example']
INSTALLED_APPS = ['shop', 'django.contrib.sessions', 'django.contrib.staticfiles']
ROOT_URLCONF = 'shop.urls'
STATIC_URL = '/static/'
STATIC_ROOT = 'staticfiles'
`,
  'shop/urls.py': `import os, dj_database_url
from django.contrib.sessions.backends.db import SessionStore
from django.contrib.sessions.models import Session
from django.http import HttpResponse
from django.urls import path

def index(request):
    if request.method == 'POST':
        SessionStore().create()
    return HttpResponse(f"{Session.objects.count()} {os.listdir(os.environ['UPLOADS'])}")

urlpatterns = [
    path('', index),
    path('pricing', index),
    path('package', lambda request: HttpResponse(dj_database_url.__file__)),
    path('env/<name>', lambda request, name: HttpResponse(os.environ.get(name, 'unset'))),
]
`,
  'shop/management/commands/report.py': `from django.contrib.sessions.models import Session
from django.core.management import BaseCommand

class Command(BaseCommand):
    def handle(self, **options):
        print('Sessions:', Session.objects.count())
`,
  'worker.py': `import os, pathlib, signal
pathlib.Path(os.environ['UPLOADS'], 'from-worker').touch()
signal.pause()
`,
  'production.env': 'LOG_LEVEL=warning\nCURRENCY=EUR\n',
  'api/index.html': 'api',
}

type Mapping = Record<string, unknown>

const isMapping = (value: unknown): value is Mapping => value?.constructor === Object

function merged(base: unknown, added: unknown): unknown {
  if (!isMapping(base) || !isMapping(added)) return added
  return { ...base, ...Object.fromEntries(Object.keys(added).map((key) => [key, merged(base[key], added[key])])) }
}

/** Returns the code blocks of a guide, with the PostgreSQL that is installed, and without the canary's long wait. */
function blocksOf(page: string) {
  const markdown = readFileSync(join(import.meta.dirname, '../../../docs/guides', page), 'utf8')
  const adapted = markdown.replace('postgres:17', 'postgres:15').replace('watch: 5m', 'watch: 1s')
  return codeIn(adapted).filter(({ isInline }) => !isInline)
}

/** Checks an output block, in which `…` stands for any text. Numbers, durations and the widths of columns may differ. */
function assertShown(shown: string, output: string): void {
  const normalised = (line: string): string => line.replaceAll(/\d+( (s|min)\b)?/g, '0').replaceAll(/ +/g, ' ')
  for (const part of shown.split(/[…\n]/))
    assert.ok(normalised(output).includes(normalised(part).trim()), `${part}\n${output}`)
}

function reasonToSkip(): string | false {
  if (isLeftOut('django wheels')) return "Django's wheels are not downloaded"
  if (!existsSync('/usr/lib/postgresql/15/bin/postgres')) return 'PostgreSQL 15 is not installed'
  const missing = ['django-admin', 'gunicorn'].find((command) => findCommand(command, '/') === undefined)
  if (missing !== undefined) return `${missing} is not installed`
  return process.env['P2P_TEST_OWN_NETWORK'] === undefined && 'the fixed ports need a network namespace'
}

test('the guides deploy and operate a Django project', { skip: reasonToSkip() }, async (t) => {
  const home = makeHome(t)
  const cwd = join(home.directory, 'shop')
  const bin = join(home.directory, 'bin')
  // PostgreSQL runs as its own user, which must be able to reach its data directory.
  chmodSync(home.directory, 0o755)
  for (const folder of [cwd, bin]) mkdirSync(folder)
  symlinkSync(P2P, join(bin, 'p2p'))
  const env = {
    HOME: home.directory,
    // Debian's python3 comes before any other, because it has Django.
    PATH: [bin, dirname(process.execPath), '/usr/bin', process.env['PATH']].join(delimiter),
    DOCKER_HOST: `unix://${join(home.directory, 'no-engine.sock')}`,
  }
  const workers = {
    'worker-1': { labels: { disk: 'ssd', rack: 'a' } },
    'worker-2': { labels: { disk: 'ssd', rack: 'b' } },
  }
  const { operatorFile } = await startCluster(t, home, { workers, start: { env: { PATH: env.PATH } } })

  const run = async (script: string): Promise<string> => {
    const child = spawn('bash', ['-e', '-c', `exec 2>&1 <<< ${SECRET}\n${script}`], { cwd, env })
    const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')])
    assert.equal(code, Number(/# exits with (\d+)/.exec(script)?.[1] ?? 0), `${script}\n${output}`)
    return output
  }
  const request = (url: string, flags = ''): Promise<string> =>
    run(`curl -sSL --cacert ~/.config/p2p/ca.pem --connect-to ::127.0.0.1: ${flags} http://${url} || true`)
  const serves = (url: string, expected: string): Promise<string> =>
    eventually(
      () => request(url),
      (body) => body === expected,
    )
  const file = join(cwd, 'p2p.yaml')
  const addKeys = (yaml: string): void => {
    const base: unknown = existsSync(file) && parse(readFileSync(file, 'utf8'), { merge: true })
    // A later block that names its project is a separate example.
    if (base && yaml.startsWith('name:')) return
    writeFileSync(file, base ? stringify(merged(base, parse(yaml))) : yaml)
  }
  /** Adds a page's YAML to the file, and runs its commands. @param before what to do first, by the start of a command */
  const follow = async (page: string, before: Record<string, () => Promise<unknown>> = {}): Promise<void> => {
    const pending = Object.entries(before)
    let output = ''
    for (const { language, text: block } of blocksOf(page)) {
      if (language === 'yaml') addKeys(block)
      if (language === 'text') assertShown(block, output)
      if (language !== 'bash') continue
      output = ''
      for (const line of block.trimEnd().split('\n')) {
        if (pending[0] && line.startsWith(pending[0][0])) await pending.shift()?.[1]()
        const printed = await run(line)
        if (process.env['P2P_GUIDES_OUTPUT'] === '1') console.log(`$ ${line}\n${printed}`)
        output += printed
      }
    }
    assert.deepEqual(pending, [], `${page} no longer has these commands`)
  }

  await run('django-admin startproject shop .')
  useWheels(cwd)
  for (const [path, content] of Object.entries(APP)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), content)
  }
  await run(`p2p login --credential-file '${operatorFile}'\np2p gateways add coordinator-1`)

  await follow('projects.md', {
    'p2p why': async () => {
      await serves('shop.example', "0 ['from-worker']")
      assert.equal(await request('shop.example', '-X POST'), "1 ['from-worker']")
      await serves('staging.shop.example', "0 ['from-worker']")
      assert.match(await request('shop.example/package'), /\/\.p2p\/python\//, 'the build installs the requirements')
      await run('p2p jobs run shop-nightly')
    },
    'p2p rollback': async () => {
      addKeys('services: { web: { env: { THEME: dark } } }')
      await run('p2p deploy')
      await serves('shop.example/env/THEME', 'dark')
    },
  })
  await serves('shop.example/env/THEME', 'unset')

  addKeys('services: { web: { healthy-for: 0s }, worker: { healthy-for: 0s } }')
  await follow('environment.md')
  const fromFile = { LOG_LEVEL: 'info', CURRENCY: 'EUR', STRIPE_KEY: SECRET }
  for (const [name, value] of Object.entries({ ...fromFile, BANNER: 'sale', MAIL_KEY: SECRET, WORKERS: 'unset' }))
    await serves(`shop.example/env/${name}`, value)

  await follow('jobs.md')
  await eventually(
    () => run('p2p logs shop-report'),
    (log) => log.includes('Sessions: 1'),
  )

  addKeys('services: { api: { path: api, healthy-for: 0s } }')
  await follow('deployments.md', {
    'p2p scale': () => run('p2p deploy'),
    'p2p move': () => run('p2p services shop-web | grep -q worker-1 || p2p move shop-web worker-1'),
  })
  await serves('shop.example', "1 ['from-worker']")
  await serves('shop.example/env/BANNER', 'sale')
})
