import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ServiceSpec } from '../../../../src/runtime/service-spec.ts'
import { lockAdvice, readOnlyAdvice } from '../../../../src/runtime/processes/folder-advice.ts'
import { hiddenPathAdvice } from '../../../../src/runtime/processes/hidden-paths.ts'

test('a write to a read-only path names the key to add', () => {
  const keyOf = (line: string) => /"volumes: \[(.*?)\]"/.exec(readOnlyAdvice(line, '/b/1') ?? '')?.[1]
  const lines = {
    "EROFS: read-only file system, mkdir '/b/1/content/uploads'": 'uploads:content/uploads',
    'Read-only file system @ rb_sysopen - /b/1/log/production.log (Errno::EROFS)': 'log:log',
    "OSError: [Errno 30] Read-only file system: 'media/a.png'": 'media:media',
    'file_put_contents(data/a.txt): Failed to open stream: Read-only file system in /b/1/lib/a.php on line 3':
      'data:data',
    "OSError: [Errno 30] Read-only file system: 'out.txt'": 'files',
    "OSError: [Errno 30] Read-only file system: 'uploads'": 'uploads:uploads',
    "OSError: [Errno 30] Read-only file system: '/b/1/instance'": 'instance:instance',
    "OSError: [Errno 30] Read-only file system: 'cache/3fa9'": 'cache:cache',
    "OSError: [Errno 30] Read-only file system: 'notes/abc'": 'notes:notes',
    'mkdir /var: read-only file system': 'files',
    "ENOENT: no such file or directory, mkdir '/var/lib/shop'": 'files',
    "ENOENT: no such file or directory, open '/b/1/a'": undefined,
  }
  assert.deepEqual(Object.keys(lines).map(keyOf), Object.values(lines))
})

test('no advice grants a directory that holds the files of other programs', () => {
  const view = { mounts: [], links: new Map() }
  for (const path of ['/var', '/var/lib/', '/var/lib/no-such-shop', '/home/no-such-user'])
    assert.equal(hiddenPathAdvice(view, `mkdir ${path}: read-only file system`), undefined, path)
})

test('a lock error names the update order if two versions share a volume', () => {
  const line = 'unable to lock level db at /service/volumes/data/queues: resource temporarily unavailable'
  const adviceFor = (manifest: object, volumes = {}) => lockAdvice(line, { manifest, volumes } as ServiceSpec)
  const update = { order: 'start-first' }
  assert.match(adviceFor({ update }, { data: {} }) ?? '', /the update order is start-first.* remove that order/)
  assert.equal(adviceFor({ update }), undefined)
  assert.equal(adviceFor({ web: {} }, { data: {} }), undefined)
})
