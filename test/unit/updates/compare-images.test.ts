import assert from 'node:assert/strict'
import { test } from 'node:test'
import { compareNode } from '../../../src/updates/coordinator/nodejs-versions.ts'
import { compareImages, type ImageSummary, type UsedImage } from '../../../src/updates/plan/compare-images.ts'

function stateOf(
  name: string,
  before: Partial<ImageSummary>,
  after: Partial<ImageSummary>,
  kind: UsedImage['kind'] = 'image',
): string {
  const running = { id: 'old', versions: {}, volumes: [], ...before }
  return compareImages({ kind, name, platform: 'linux/amd64', running }, { found: { ...running, id: 'new', ...after } })
    .state
}

test('a database gets a newer build only within its series and its release of Debian', () => {
  for (const [variable, from, to, state] of [
    ['PG_VERSION', '17.2-1.pgdg120+1', '17.6-1.pgdg12+1', 'outdated'],
    ['PG_VERSION', '17.2-1.pgdg120+1', '17.6-1.pgdg13+1', 'manual'],
    ['PG_MAJOR', '17', '18', 'manual'],
    ['MARIADB_VERSION', '1:11.4.2+maria~ubu2404', '1:11.4.5+maria~ubu2404', 'outdated'],
    ['MARIADB_VERSION', '1:11.4.2+maria~ubu2404', '1:11.8.1+maria~ubu2404', 'manual'],
    ['MYSQL_VERSION', '8.0.36-1.el8', '8.4.0-1.el9', 'manual'],
    ['MONGO_VERSION', '7.0.1', '8.0.1', 'manual'],
  ] as const)
    for (const kind of ['database', 'base image'] as const)
      assert.equal(stateOf('db', { versions: { [variable]: from } }, { versions: { [variable]: to } }, kind), state, to)
})

test('a database image that states no version is updated only if its tag has one', () => {
  assert.equal(stateOf('registry.example:5000/redis', {}, {}, 'database'), 'manual')
  assert.equal(stateOf('redis:8.0-alpine', {}, {}, 'database'), 'outdated')
})

test('a pinned image is never called current', () => {
  assert.equal(stateOf('app@sha256:0', {}, {}), 'pinned')
  for (const name of ['ruby:3.4.5-slim', 'postgres:17.2']) assert.equal(stateOf(name, {}, { id: 'old' }), 'pinned')
  assert.equal(stateOf('ruby:3.4-slim', {}, { id: 'old' }), 'current')
})

test('an update installs neither an older image nor one that moves the data', () => {
  assert.equal(stateOf('app', { createdMs: 2 }, { createdMs: 1 }), 'unknown')
  assert.equal(stateOf('app', { volumes: ['/data'] }, { volumes: ['/srv'] }), 'manual')
})

test('Node.js is compared only with the releases that the app allows', () => {
  const releases = { found: ['22.1.0', '22.10.0', '24.0.0'] }
  assert.equal(compareNode('22.1.0', '22', releases).newest, '22.10.0')
  assert.equal(compareNode('22.10.0', '22', releases).state, 'current')
  assert.equal(compareNode('22.1.0', 'v22.1.0', releases).state, 'pinned')
  assert.equal(compareNode('20.1.0', '20', releases).state, 'unknown')
  assert.equal(compareNode('22.10.0', '22', { failure: 'offline' }).state, 'unknown')
})
