import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { globSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { comparePin } from '../scripts/pins/compare-pin.ts'
import { allPins } from '../scripts/pins/list-pins.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

const root = resolve(import.meta.dirname, '..')

test('no source pins a digest outside the table, and each pinned image has the pinned version', () => {
  const files = globSync(['src/**/*.{ts,sh,json}', 'templates/**/*.{sh,yaml}'], { cwd: root })
  const withDigest = files.filter((file) => /sha256:[0-9a-f]{64}/.test(readFileSync(join(root, file), 'utf8')))
  assert.deepEqual(withDigest, [join('src', 'base', 'pins.ts')])

  const pins = allPins()
  for (const { version, image } of pins.values()) if (image) assert.ok(image.includes(`${version}@`), image)
  for (const name of ['nodejs', 'garage', 'node-red', 'miniflux']) assert.ok(pins.has(name), name)
})

test('a pin is current only if npm has nothing newer in its range, and its image has its digest', async (t) => {
  const manifest = '{"schemaVersion":2}'
  const versions = Object.fromEntries(
    ['1.0.0', '1.1.0', '2.0.0', '3.0.0-beta'].map((version) => [version, { name: 'tool', version }]),
  )
  const documents: Record<string, string> = {
    '/tool': JSON.stringify({ name: 'tool', 'dist-tags': { latest: '2.0.0' }, versions }),
    '/v2/tool/manifests/2.0.0': manifest,
  }
  const server = createServer(({ url = '' }, response) =>
    response.writeHead(url in documents ? 200 : 404).end(documents[url]),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())

  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`
  for (const name of Object.keys(process.env)) if (/^npm_config_(registry|cache)$/i.test(name)) delete process.env[name]
  Object.assign(process.env, { npm_config_registry: `http://${host}`, npm_config_cache: temporaryDirectory(t) })
  const stateOf = async (version: string, fields = {}) =>
    (await comparePin({ version, registry: 'npm', package: 'tool', ...fields })).state

  const states = await Promise.all([
    stateOf('1.1.0'),
    stateOf('1.1.0', { range: '1.x' }),
    stateOf('2.0.0', { image: `${host}/tool:2.0.0@sha256:${hash('sha256', manifest)}` }),
    stateOf('2.0.0', { image: `${host}/tool:2.0.0@sha256:${hash('sha256', 'other')}` }),
    stateOf('2.0.0', { package: 'missing' }),
  ])
  assert.deepEqual(states, ['outdated', 'current', 'current', 'wrong', 'unknown'])
})
