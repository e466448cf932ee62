import assert from 'node:assert/strict'
import { test } from 'node:test'
import { service, startServices } from '../support/service-node.ts'

const TELL = `tell: method({ description: '', public: true, handler: () => process.env.NODE_ENV })`
const PROGRAM = {
  command: 'node',
  args: ['-e', 'console.log("mode=" + process.env.NODE_ENV); setInterval(Date.now, 1e6)'],
}

test('a service folder of every kind has NODE_ENV=production, unless it sets another value', async (t) => {
  delete process.env['NODE_ENV']
  const manifests = {
    process: {},
    thread: { kind: 'thread' },
    inline: { kind: 'inline' },
    own: { env: { NODE_ENV: 'staging' } },
  }
  const files = Object.entries(manifests).flatMap(([name, manifest]) => [
    [`${name}/main.ts`, service(name, TELL)],
    [`${name}/manifest.json`, JSON.stringify(manifest)],
  ])
  const program = JSON.stringify({ name: 'program', exec: PROGRAM })
  const node = await startServices(t, { ...Object.fromEntries(files), 'program/manifest.json': program })
  await node.manager.settled()

  const told = await Promise.all(Object.keys(manifests).map((name) => node.call(`${name}/tell`)))
  assert.deepEqual(told, ['production', 'production', 'production', 'staging'])

  const printed = (): string | undefined => node.log.find(({ message }) => message.startsWith('mode='))?.message
  await node.until(() => printed() !== undefined)
  assert.equal(printed(), 'mode=production')
})
