import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { test } from 'node:test'
import { ACME_CREDENTIAL, DEPLOYED_SERVICE, JOIN_TOKEN, ROWS_MAX } from '../../src/base/services/bounds.ts'
import { fakeUser } from './cli/fake-context.ts'
import { startStubNode } from './api/support/stub-node.ts'

/** Limits that users encounter both as a command flag and as a request value. */
const PROMISES = [
  { words: ['token', 'create'], option: '--uses', path: ['/api/tokens', 'uses'], max: JOIN_TOKEN.usesMax },
  {
    words: ['acme', 'create', 'printer'],
    option: '--uses',
    path: ['/api/acme/credentials', 'uses'],
    max: ACME_CREDENTIAL.usesMax,
  },
  { words: ['events'], option: '--limit', path: ['/api/events', 'limit'], max: ROWS_MAX },
  { words: ['audit'], option: '--limit', path: ['/api/audit', 'limit'], max: ROWS_MAX },
  {
    words: ['deploy', '.'],
    option: '--per-node',
    path: ['/api/deployments/{service}', 'per_node_max'],
    max: DEPLOYED_SERVICE.countMax,
  },
  {
    words: ['deploy', '.'],
    option: '--memory',
    path: ['/api/deployments/{service}', 'memory_mb'],
    max: DEPLOYED_SERVICE.memoryMbMax,
  },
  {
    words: ['deploy', '.'],
    option: '--retries',
    path: ['/api/deployments/{service}', 'retries'],
    max: DEPLOYED_SERVICE.retriesMax,
  },
] as const

test('the CLI, its help and the OpenAPI document state the same limits', async (t) => {
  await using node = await startStubNode()
  const document = (await node.ask('/openapi.json', { token: await node.tokenFor('admin') })).json() as {
    paths: Record<string, unknown>
    components: object
  }
  const user = fakeUser(t)
  for (const { words, option, path, max } of PROMISES) {
    const name = `${words.join(' ')} ${option}`
    const help = (await user.run(...words, '--help')).output.replace(/\s+/g, ' ')
    assert.match(help, new RegExp(`${option} <[^>]+> [^-]*\\([01] to ${max}\\)`), name)
    const { code, stderr } = await user.run(...words, option, String(max + 1))
    assert.equal(code, 2, name)
    assert.match(stderr, new RegExp(`from [01] to ${max}`), name)
    const [url, field] = path
    assert.ok(document.paths[url], `${url} is not in ${Object.keys(document.paths).join(' ')}`)
    assert.deepEqual(maximaOf(resolved(document.paths[url], document), field), [max], `${url} ${field}`)
  }
})

test('the documentation states the same limits', () => {
  const manual = readFileSync(resolve(import.meta.dirname, '../../docs/reference/cli.md'), 'utf8')
  const row = /^- `p2p token create`.*$/m.exec(manual)?.[0] ?? ''
  assert.ok(row.includes(`to ${JOIN_TOKEN.usesMax.toLocaleString('en')} nodes`), row)
  assert.ok(row.includes(`to ${JOIN_TOKEN.ttlSMax / 86_400} days`), row)
})

/** Returns the part with its references resolved. */
function resolved(part: unknown, document: object): unknown {
  return JSON.parse(JSON.stringify(part), (_, value: { $ref?: string } | null) => {
    if (typeof value?.$ref !== 'string') return value
    return value.$ref
      .split('/')
      .slice(1)
      .reduce<unknown>((found, name) => (found as Record<string, unknown>)[name], document)
  })
}

/** Returns every `maximum` declared for a property or parameter of this name in a part of the document. */
function maximaOf(part: unknown, name: string): number[] {
  if (typeof part !== 'object' || part === null) return []
  const { schema, name: parameter } = part as { schema?: { maximum?: number }; name?: string }
  const own = parameter === name ? [schema] : [(part as Record<string, { maximum?: number }>)[name]]
  const found = own.flatMap((one) => (typeof one?.maximum === 'number' ? [one.maximum] : []))
  return [...new Set([...found, ...Object.values(part).flatMap((below) => maximaOf(below, name))])]
}
