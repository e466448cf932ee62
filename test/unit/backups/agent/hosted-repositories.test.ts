import assert from 'node:assert/strict'
import { hash, randomUUID } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { HostedRepositories } from '../../../../src/backups/agent/hosted-repositories.ts'
import {
  STORE_REQUEST,
  type StoreAccess,
  type StoreItem,
  type StoreRequest,
} from '../../../../src/backups/contract/backup-task.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const DENIED = { code: 'P2P_RPC_ACCESS_DENIED' }
const pathOf = (type: string, content: string): string => `${type}/${hash('sha256', content)}`

function store(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), 'p2p-hosted-'))
  t.after(() => rmSync(root, { recursive: true }))
  const uploads = new Map<string, string>()
  const fetchUpload = async (_node: string, id: string) => Readable.from([Buffer.from(uploads.get(id) ?? '')])
  const hosted = new HostedRepositories({ clock: new ManualClock(), fetchUpload }, root)
  const ask = async (request: StoreRequest, node = 'w1', name = 'shop'): Promise<StoreItem[]> => {
    const items: StoreItem[] = []
    for await (const item of hosted.serve(node, name, request, new AbortController().signal)) items.push(item)
    return items
  }
  return {
    root,
    ask,
    write: (path: string, content: string) => {
      const upload = randomUUID()
      uploads.set(upload, content)
      return ask({ op: 'write', path, upload })
    },
    grant: async (access: StoreAccess) => {
      const leader = new AbortController()
      await hosted.grant({ name: 'shop', node: 'w1', access }, leader.signal).next()
      return () => leader.abort()
    },
  }
}

test('a node may use only the granted repository, and only while the leader keeps the grant open', async (t) => {
  const { ask, grant } = store(t)
  const list = { op: 'list', type: 'data' } as const
  await assert.rejects(ask(list), DENIED)
  const end = await grant('read')
  assert.deepEqual(await ask(list), [])
  await assert.rejects(ask(list, 'w2'), DENIED)
  await assert.rejects(ask(list, 'w1', 'blog'), DENIED)
  await assert.rejects(ask({ op: 'create' }), DENIED)
  end()
  await assert.rejects(ask(list), DENIED)
  assert.equal(STORE_REQUEST.safeParse({ op: 'stat', path: '../blog/config' }).success, false)
})

test('a node that adds backups can remove locks, but cannot replace or delete anything else', async (t) => {
  const { ask, write, grant } = store(t)
  await grant('append')
  await ask({ op: 'create' })
  const pack = pathOf('data', 'rows')
  const lock = pathOf('locks', 'mine')
  await write('config', 'first')
  await write(pack, 'rows')
  await write(lock, 'mine')
  await assert.rejects(write('config', 'second'), /EEXIST/)
  await assert.rejects(write(pack, 'other rows'), /damaged in transit/)
  await assert.rejects(ask({ op: 'delete', path: pack }), DENIED)
  await ask({ op: 'delete', path: lock })
  assert.deepEqual(await ask({ op: 'stat', path: lock }), [])
  assert.deepEqual(await ask({ op: 'read', path: pack, start: 1, end: 2 }), [{ size: 4 }, Buffer.from('ow')])
})

test('finds a damaged file without the key', async (t) => {
  const { root, ask, write, grant } = store(t)
  await grant('append')
  await ask({ op: 'create' })
  const path = pathOf('index', 'rows')
  await write(path, 'rows')
  assert.deepEqual(await ask({ op: 'check' }), [{ size: 4 }])
  writeFileSync(join(root, 'shop', path), 'rust')
  assert.deepEqual(await ask({ op: 'check' }), [{ size: 4, damaged: path }])
})
