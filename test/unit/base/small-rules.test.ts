import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isLoopback } from '../../../src/base/net/is-loopback.ts'
import { isWithin } from '../../../src/base/system/is-within.ts'
import { Listeners } from '../../../src/base/async/listeners.ts'
import { roundTo } from '../../../src/base/text/rounded.ts'

test('isWithin compares whole, normalised path segments', () => {
  const within = ['/srv /srv', '/srv/a /srv/', '/srv/..a /srv', '/a /', '/x/../srv//a /srv', 'C:\\Data\\a c:/data']
  const outside = [
    '/srv2 /srv',
    '/srv/../etc /srv',
    '/ /srv',
    '/SRV /srv',
    'D:\\a C:\\',
    'C:\\a /',
    'D:\\..\\C:\\a C:\\',
  ]
  for (const pair of [...within, ...outside]) {
    const [path = '', directory = ''] = pair.split(' ')
    assert.equal(isWithin(path, directory), within.includes(pair), pair)
  }
})

test('isLoopback accepts only loopback names and addresses', () => {
  for (const name of ['127.0.0.1', '127.255.0.1', '::1', '[::1]', 'LocalHost']) assert.ok(isLoopback(name), name)
  for (const name of ['0.0.0.0', '128.0.0.1', '::', '::2', '127.example.org', '127.0.0.1.example', '127.0.0.256'])
    assert.ok(!isLoopback(name), name)
})

test('a listener is called until it is removed', () => {
  const listeners = new Listeners<[number]>()
  const seen: number[] = []
  const remove = listeners.add((value) => seen.push(value))
  listeners.emit(1)
  remove()
  listeners.emit(2)
  assert.deepEqual(seen, [1])
})

test('rounded keeps two decimal places by default', () => {
  assert.deepEqual([roundTo(1.23456), roundTo(1.23456, 4)], [1.23, 1.2346])
})
