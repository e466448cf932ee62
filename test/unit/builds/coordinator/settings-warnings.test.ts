import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AppEntry, AppSettings } from '../../../../src/builds/contract/probe.ts'
import { areCurrent, planProbe, storedAnswers } from '../../../../src/builds/coordinator/plan-probe.ts'
import { settingsWarnings } from '../../../../src/builds/coordinator/settings-warnings.ts'

type Service = Partial<Parameters<typeof planProbe>[1]>

const ENTRY: AppEntry = { framework: 'Django', target: 'shop.wsgi', directory: '.', imports: [], env: {} }
const FINE: AppSettings = {
  folder: '/app',
  databases: [],
  uploads: [],
  key: 'set',
  isDebug: false,
  hosts: ['.shop.example'],
  selectors: [],
}

function probeOf(service: Service = {}) {
  return planProbe(ENTRY, { own: {}, manifest: {}, hosts: ['shop.example/api'], holdsTables: () => true, ...service })
}

function warningsOf(answers: Partial<AppSettings>, service?: Service): string {
  return settingsWarnings(probeOf(service), { ...FINE, ...answers }).join('\n')
}

function sqlite(path: string): Partial<AppSettings> {
  return { databases: [{ kind: 'sqlite', path }] }
}

test('a SQLite file outside a volume is named with the line that ends the warning', () => {
  assert.match(warningsOf(sqlite('db.sqlite3')), /lost at each restart.*"keep: \{ db\.sqlite3: data \}"/)
  assert.equal(warningsOf(sqlite('db.sqlite3'), { kept: [{ path: 'db.sqlite3' }] }), '')

  const container = { manifest: { container: { volumes: { '/app/instance': 'data' } } } }
  assert.match(warningsOf(sqlite('instance/a.db')), /"volumes: \[data:instance\]"/)
  assert.equal(warningsOf(sqlite('instance/a.db'), container), '')
  assert.notEqual(warningsOf(sqlite('instance-2/a.db'), container), '')
  assert.equal(warningsOf(sqlite('{volume:data}/a.db')), '')
})

test('a database that the app ignores is named with the variable that selects its settings', () => {
  const service = {
    own: { uses: { db: 'shop-db:main' } },
    manifest: { env: { DATABASE_URL: 'postgresql://a:{secret:db.password|url}@{uses:db}/app' } },
  }
  const ignoring = warningsOf({ ...sqlite('dev.db'), selectors: ['APP_ENV'] }, service)
  assert.match(ignoring, /ignores the database shop-db.*dev\.db.*DATABASE_URL.*APP_ENV/)

  const { hostname } = new URL(probeOf(service).request.env['DATABASE_URL'] ?? '')
  assert.equal(warningsOf({ databases: [{ kind: 'server', host: hostname }] }, service), '')
})

test('uploads need a volume, and a view or "serve"', () => {
  const folder = { setting: 'MEDIA_ROOT', path: 'var/media', url: '/media/', isRouted: false }
  const manifest = { exec: { command: 'false', args: [], env: {}, volumes: { var: 'data' } } }

  assert.match(warningsOf({ uploads: [folder] }), /"volumes: \[media:var\/media\]"/)
  assert.match(warningsOf({ uploads: [folder] }, { manifest }), /public, add "serve: \{ \/media: data\/media \}"/)
  assert.equal(warningsOf({ uploads: [folder] }, { manifest: { ...manifest, serve: { '/media': 'data/media' } } }), '')
  assert.equal(warningsOf({ uploads: [{ ...folder, isRouted: true }] }, { manifest }), '')
})

test('a bad key, debug mode, a refused host, a database in memory and no answer each get a warning', () => {
  assert.match(warningsOf({ key: 'missing' }), /has no SECRET_KEY/)
  assert.match(warningsOf({ key: 'constant' }), /SECRET_KEY that is in its source/)
  assert.match(warningsOf({ isDebug: true }), /runs with DEBUG/)
  assert.match(warningsOf({ hosts: ['.op.example'] }), /400 to requests for shop\.example/)
  assert.match(warningsOf({ databases: [{ kind: 'memory' }] }), /in memory/)
  assert.match(settingsWarnings(probeOf(), { unknown: 'it hung' }).join(), /are unknown.*it hung/)
})

test('a setting that comes from a secret is not judged by its stand-in', () => {
  const service = { own: { secrets: { HOSTS: 'shop/HOSTS' } } }
  assert.equal(warningsOf({ hosts: [probeOf(service).request.env['HOSTS'] ?? ''] }, service), '')
})

test('answers are reused until a variable changes that may decide them', () => {
  const withTitle = probeOf({ own: { env: { TITLE: 'Shop' } } })
  const stored = storedAnswers(probeOf(), FINE)

  assert.ok(areCurrent(stored, withTitle))
  assert.ok(!areCurrent(stored, probeOf({ own: { env: { FLASK_CONFIG: 'production' } } })))
  assert.ok(!areCurrent(storedAnswers(probeOf(), { unknown: 'it failed' }), withTitle))
})
